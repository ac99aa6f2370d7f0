package playdead

import (
	"errors"
	"strings"
	"time"
)

// Members lists the cluster members for WaitForQuorum.
func Members(members ...Target) Option { return Field("members", targetObjects(members)) }

// Nodes takes the members for WaitForQuorum from a nodes file, a Compose file or a Compose directory.
func Nodes(path string) Option { return Field("nodes", path) }

// Kube takes the members for WaitForQuorum from Kubernetes, such as "sts/etcd" or "app=etcd".
func Kube(selector string) Option { return Field("kube", selector) }

// KubeContext overrides kubectl's current context for Kube.
func KubeContext(name string) Option { return Field("kube-context", name) }

// KubeNamespace overrides kubectl's current namespace for Kube.
func KubeNamespace(name string) Option { return Field("kube-namespace", name) }

// Check selects the health check for WaitForQuorum, such as "zookeeper". The default for Members is "etcd".
func Check(name string) Option { return Field("check", name) }

// WaitForQuorum waits until every voter of a cluster has a quorum. The cluster is Members, Nodes or Kube. If there is
// no quorum within limit, the error shows the state of each member. The session handles no other request meanwhile.
func (s *Session) WaitForQuorum(limit time.Duration, cluster Option, options ...Option) error {
	_, err := s.waitForQuorum(limit, cluster, options)
	return err
}

// waitForQuorum also returns warnings, such as about a container that does not count as a member.
func (s *Session) waitForQuorum(limit time.Duration, cluster Option, options []Option) ([]string, error) {
	var report struct {
		Text  string
		Notes []string
		Code  int
	}
	fields := map[string]any{"do": "quorum", "wait": limit.String()}
	cluster(fields)
	err := s.Request(fields, &report, options...)
	if err == nil && report.Code != 0 {
		err = errors.New(strings.TrimSpace(report.Text + strings.Join(report.Notes, "\n")))
	}
	return report.Notes, err
}
