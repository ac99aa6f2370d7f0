package playdead

import "time"

// Option sets a field of a request.
type Option func(fields map[string]any)

// Field sets any other field that docs/json.md lists for the request, such as Field("replace", true).
func Field(name string, value any) Option {
	return func(fields map[string]any) { fields[name] = value }
}

// For sets the duration of the fault. The fault stays active until it expires, even if the session closes.
func For(limit time.Duration) Option { return Field("for", limit.String()) }

// With limits the fault to traffic between the peers and these addresses or prefixes. An empty list is an error.
func With(addresses ...string) Option { return Field("with", addresses) }

// Except spares traffic to and from these addresses, prefixes or host names, each with an optional port.
func Except(addresses ...string) Option { return Field("except", append([]string{}, addresses...)) }

// Direction limits the fault to packets "to" or "from" the peers.
func Direction(direction string) Option { return Field("direction", direction) }

// Proto limits the fault to "tcp", "udp" or "ip" (which excludes ARP and NDP).
func Proto(proto string) Option { return Field("proto", proto) }

// Connections limits the fault to "open" (established) or "new" TCP connections.
func Connections(which string) Option { return Field("connections", which) }

// ConnectsTo sets the destination ports ("5432", "8000-8010") of a dead or hung process's outgoing connections.
func ConnectsTo(ports ...string) Option { return Field("connects-to", ports) }

// Name sets the fault name. The default is derived from the kind and the peers.
func Name(name string) Option { return Field("name", name) }

// Netns selects the target network namespace. The default is the session's namespace.
func Netns(name string) Option { return Field("netns", name) }
