package playdead

// Self is the peer that stands for the Container, Pod, Pid or Netns of a fault, which then fails for all its clients.
// The peer ":5432" stands for one of its ports, or without a target for a server in the session's namespace.
const Self = "<self>"

// Target is an Option that selects a network namespace: Netns, Container, Pod or Pid. A request takes at most one.
type Target = Option

var targetFields = []string{"netns", "container", "pod", "pid"}

// Container selects a Docker or Podman container by name or ID.
func Container(name string) Target { return Field("container", name) }

// Pod selects a Kubernetes pod on this host, as "NAMESPACE/NAME".
func Pod(name string) Target { return Field("pod", name) }

// Pid selects the network namespace of a process.
func Pid(pid int) Target { return Field("pid", pid) }

// PartitionTargets blocks traffic between groups of containers, pods or other targets.
func (s *Session) PartitionTargets(groups [][]Target, options ...Option) (*Fault, error) {
	objects := make([][]map[string]any, len(groups))
	for i, group := range groups {
		objects[i] = targetObjects(group)
	}
	return s.inject(map[string]any{"do": "partition", "groups": objects}, options)
}

func targetObjects(targets []Target) []map[string]any {
	objects := make([]map[string]any, len(targets))
	for i, target := range targets {
		objects[i] = map[string]any{}
		target(objects[i])
	}
	return objects
}

// targetOf returns the options that repeat the target of a request.
func targetOf(fields map[string]any) (target []Option) {
	for _, name := range targetFields {
		if value, ok := fields[name]; ok {
			target = append(target, Field(name, value))
		}
	}
	return target
}
