package playdead

import "time"

// Flap turns a fault or partition on and off until it is healed. Each cycle starts with the fault active for down,
// followed by a healthy period of up.
func Flap(up, down time.Duration) Option {
	return func(fields map[string]any) {
		flapField("up", up.String())(fields)
		flapField("down", down.String())(fields)
	}
}

// Cycles stops Flap after this many cycles.
func Cycles(count int) Option { return flapField("count", count) }

// Jitter randomly varies the durations of Flap by up to this percentage (0 to 90).
func Jitter(percent int) Option { return flapField("jitter", percent) }

// JitterSeed makes the variation of Jitter repeatable.
func JitterSeed(seed uint64) Option { return flapField("seed", seed) }

func flapField(name string, value any) Option {
	return func(fields map[string]any) {
		flap, ok := fields["flap"].(map[string]any)
		if !ok {
			flap = map[string]any{}
			fields["flap"] = flap
		}
		flap[name] = value
	}
}
