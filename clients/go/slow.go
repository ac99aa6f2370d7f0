package playdead

import (
	"fmt"
	"time"
)

// SlowLink describes what a slow fault does to the packets of each affected direction. Set at least one field.
// The session forwards the packets, so the fault ends with the session even if it was injected with For.
type SlowLink struct {
	// Delay is added to each packet.
	Delay time.Duration
	// DelayJitter varies the delay by up to this much either way, without reordering packets.
	DelayJitter time.Duration
	// Rate is the bandwidth in bits per second.
	Rate int64
	// Reorder is the percentage of packets that skip the delay.
	Reorder float64
	// Duplicate is the percentage of packets that arrive twice.
	Duplicate float64
	// Corrupt is the percentage of packets in which one bit is flipped.
	Corrupt float64
	// MTU is the size of the largest IP packet that passes. Larger ones are dropped without an ICMP error.
	MTU int
}

// Kind returns the fault kind to pass to Session.Inject.
func (l SlowLink) Kind() string {
	kind := fmt.Sprintf("slow:delay=%dns,delay-jitter=%dns,reorder=%g,duplicate=%g,corrupt=%g",
		l.Delay.Nanoseconds(), l.DelayJitter.Nanoseconds(), l.Reorder, l.Duplicate, l.Corrupt)
	if l.Rate != 0 {
		kind += fmt.Sprintf(",rate=%dbit", l.Rate)
	}
	if l.MTU != 0 {
		kind += fmt.Sprintf(",mtu=%d", l.MTU)
	}
	return kind
}
