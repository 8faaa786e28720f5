//go:build linux

package deploy

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// replica is a container of the service that embeds NATS.
type replica struct {
	hostname string
	service  types.ServiceConfig
}

func TestComposeWithEmbeddedServers(t *testing.T) {
	shop := loadCompose(t, "compose.embedded.yaml")
	var replicas []replica
	for _, name := range []string{"orders-0", "orders-1", "orders-2", "extra.a", "extra.b", "extra.c"} {
		service, _, _ := strings.Cut(name, ".")
		if shop.Services[service].HealthCheck == nil {
			t.Errorf("%s has no health check, so an update would not wait for it", service)
		}
		replicas = append(replicas, replica{name, shop.Services[service]})
	}
	scaleOutAndIn(t, *shop.Services["extra"].Build.Args["PROGRAM"], replicas, []string{":8080/health/ready"})
}

func TestStatefulSetWithEmbeddedServers(t *testing.T) {
	documents := strings.Split(read(t, "kubernetes/embedded.yaml"), "\n---\n")
	var set appsv1.StatefulSet
	var peers corev1.Service
	must(t, yaml.UnmarshalStrict([]byte(documents[0]), &set))
	must(t, yaml.UnmarshalStrict([]byte(documents[1]), &peers))
	if peers.Name != set.Spec.ServiceName || peers.Spec.ClusterIP != corev1.ClusterIPNone || !peers.Spec.PublishNotReadyAddresses {
		t.Fatal("the pods have no names in DNS while they start")
	}
	c := set.Spec.Template.Spec.Containers[0]
	var replicas []replica
	for n := range 6 {
		pod := fmt.Sprint(set.Name, "-", n)
		var service types.ServiceConfig
		service.Command, service.Environment = c.Command, types.MappingWithEquals{}
		for _, e := range c.Env {
			switch {
			case e.ValueFrom == nil:
			case e.ValueFrom.SecretKeyRef != nil:
				e.Value = e.ValueFrom.SecretKeyRef.Key
			case e.ValueFrom.FieldRef.FieldPath == "metadata.name":
				e.Value = pod
			}
			service.Environment[e.Name] = &e.Value
		}
		replicas = append(replicas, replica{pod + "." + peers.Name, service})
	}
	var probes []string
	for _, probe := range []*corev1.Probe{c.StartupProbe, c.ReadinessProbe, c.LivenessProbe} {
		at := slices.IndexFunc(c.Ports, func(p corev1.ContainerPort) bool { return p.Name == probe.HTTPGet.Port.StrVal })
		probes = append(probes, fmt.Sprintf(":%d%s", c.Ports[at].ContainerPort, probe.HTTPGet.Path))
	}
	scaleOutAndIn(t, "./examples/orders", replicas, probes)
}

// scaleOutAndIn starts all replicas together, each on a loopback address of its own, and then stops all but two of the servers.
// Finally, it takes the quorum away.
func scaleOutAndIn(t *testing.T, program string, replicas []replica, probes []string) {
	subnet := fmt.Sprintf("127.%d.%d.", 1+rand.N(250), rand.N(250))
	ipOf := func(n int) string { return fmt.Sprint(subnet, n+1) }
	var hosts []byte
	for n, r := range replicas {
		hosts = fmt.Appendln(hosts, ipOf(n), r.hostname)
	}
	built := image(t, program)
	must(t, os.Mkdir(built+"/etc", 0o755))
	must(t, os.WriteFile(built+"/etc/hosts", hosts, 0o644))
	must(t, os.WriteFile(built+"/etc/nsswitch.conf", []byte("hosts: files\n"), 0o644))
	var running []*exec.Cmd
	for _, r := range replicas {
		root := t.TempDir()
		must(t, os.CopyFS(root, os.DirFS(built)))
		running = append(running, runIn(t, root, r.service, r.hostname))
	}
	for n, cmd := range running {
		for _, probe := range probes {
			awaitStatus(t, http.StatusOK, "GET", ipOf(n)+probe, "")
		}
		expectHealth(t, built, replicas[n], ipOf(n), true)
		stored, err := os.ReadDir(filepath.Join(cmd.SysProcAttr.Chroot, "data"))
		if isServer := n < 3; err != nil || isServer != (len(stored) > 0) {
			t.Errorf("%s has stored %v, %v", replicas[n].hostname, stored, err)
		}
	}
	placeOrder(t, ipOf(len(running)-1))
	for _, cmd := range slices.Backward(running[2:]) {
		terminate(t, cmd)
	}
	placeOrder(t, ipOf(0))

	terminate(t, running[1])
	awaitStatus(t, http.StatusServiceUnavailable, "GET", ipOf(0)+":8080/health/ready?quorum", "")
	awaitStatus(t, http.StatusOK, "GET", ipOf(0)+":8080/health/ready", "")
	expectHealth(t, built, replicas[0], ipOf(0), false)
}

// expectHealth runs the health check of a replica, if it has one.
func expectHealth(t *testing.T, root string, r replica, ip string, want bool) {
	t.Helper()
	if r.service.HealthCheck == nil {
		return
	}

	args := strings.Fields(strings.ReplaceAll(strings.Join(r.service.HealthCheck.Test[1:], " "), "127.0.0.1", ip))
	out, err := exec.CommandContext(t.Context(), root+"/usr/local/bin/"+args[0], args[1:]...).CombinedOutput()
	if got := err == nil; got != want {
		t.Errorf("%s is healthy: %v, want %v: %s", r.hostname, got, want, out)
	}
}
