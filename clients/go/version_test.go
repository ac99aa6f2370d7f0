package playdead_test

import (
	"path/filepath"
	"testing"

	"playdead"
)

// versionSession gives $REPLY_TO_CAPABILITIES as that reply, and refuses every other request.
const versionSession = `#!/bin/sh
while read -r request; do
  case $request in
    *capabilities*) echo "$REPLY_TO_CAPABILITIES" ;;
    *) echo '{"error":"received a request"}' ;;
  esac
done`

const tooOld = " is too old for this Go package; install playdead 0.8.0 or later"

func installVersionSession(t *testing.T, reply string) {
	directory := t.TempDir()
	writeFile(t, filepath.Join(directory, "playdead"), versionSession)
	t.Setenv("PATH", directory)
	t.Setenv("REPLY_TO_CAPABILITIES", reply)
}

func TestOnlyABinaryWithTheMinimumVersionReceivesAnInjection(t *testing.T) {
	for reply, expected := range map[string]string{
		`{"ok":{"version":"0.7.99"}}`:          "playdead 0.7.99" + tooOld,
		`{"error":"invalid request","code":2}`: "the playdead binary" + tooOld,
		`{"error":"not permitted","code":4}`:   "not permitted",
		`{"ok":{"version":"0.8.0"}}`:           "received a request",
		`{"ok":{"version":"0.8.0-rc1"}}`:       "received a request",
		`{"ok":{"version":"0.10.0"}}`:          "received a request",
		`{"ok":{"version":"1.0.0"}}`:           "received a request",
	} {
		installVersionSession(t, reply)
		session := startSession(t)
		for attempt := 0; attempt < 2; attempt++ {
			if _, err := session.Inject("dead-host", []string{discard}); err == nil || err.Error() != expected {
				t.Errorf("%s: %v", reply, err)
			}
		}
		reportError(t, session.Close())
	}
}

func TestStartCommandChecksTheVersion(t *testing.T) {
	installVersionSession(t, `{"ok":{"version":"0.7.99"}}`)
	if _, err := playdead.StartCommand("playdead", "session"); err == nil || err.Error() != "playdead 0.7.99"+tooOld {
		t.Error(err)
	}
}
