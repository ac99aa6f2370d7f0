// The Go entry point of table.sh.
package endings

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"playdead"
)

func TestEnding(t *testing.T) {
	var options []playdead.Option
	if lease, _ := time.ParseDuration(os.Getenv("LEASE") + "s"); lease != 0 {
		options = append(options, playdead.For(lease))
	}
	if os.Getenv("STRICT") == "false" {
		options = append(options, playdead.NoRequireHits())
	}
	client := os.Getenv("CLIENT")
	switch os.Getenv("KIND") {
	case "partition":
		playdead.Partition(t, [][]string{{client}, {os.Getenv("SERVER")}}, options...)
	case "slow":
		playdead.Slow(t, "db", playdead.SlowLink{Delay: time.Millisecond}, append(options, playdead.Netns(client))...)
	default:
		playdead.DeadHost(t, "db", append(options, playdead.Netns(client))...)
	}
	if err := exec.Command("pause").Run(); err != nil {
		t.Fatal(err)
	}
}
