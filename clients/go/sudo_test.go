package playdead_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"playdead"
)

// runAsNobody takes a test binary, a test name and the text of a private /etc/sudoers.
const runAsNobody = `
chmod 755 . ..
install "$0" test
install "$(command -v playdead)" playdead
[ -d etc ] || cp -a /etc .
echo "$2" >etc/sudoers
mount --bind etc /etc
hostname localhost
AS_NOBODY=1 PATH=$PWD:$PATH exec setpriv --reuid=nobody --regid=nogroup --clear-groups ./test -test.run "$1"`

func TestSudoersLineInTheErrorMakesTheTestPass(t *testing.T) {
	if os.Getenv("AS_NOBODY") != "" {
		playdead.DeadHost(t, "127.0.0.9", playdead.NoRequireHits())
		return
	}
	directory, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	run := func(sudoers string) (string, error) {
		test := exec.Command("unshare", "--mount", "--uts", "sh", "-ec", runAsNobody, os.Args[0], t.Name(), sudoers)
		test.Dir = directory
		output, err := test.CombinedOutput()
		return string(output), err
	}
	rule := "nobody ALL=(root) NOPASSWD: " + directory + "/playdead session"
	if output, err := run(""); err == nil || !strings.Contains(output, rule) {
		t.Errorf("without the rule: %v: %s", err, output)
	}
	if output, err := run(rule); err != nil {
		t.Errorf("with the rule: %v: %s", err, output)
	}
}
