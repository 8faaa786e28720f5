// Package kubernetes checks the files for Kubernetes. It belongs to the module deploy, so that nobody else needs its
// types.
package kubernetes

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/yaml"
)

// pods are what the objects of a file create and choose.
type pods struct {
	template  corev1.PodTemplateSpec
	selectors []map[string]string
	services  []corev1.Service

	set        appsv1.StatefulSetSpec
	deployment appsv1.DeploymentSpec
	budget     policyv1.PodDisruptionBudgetSpec
}

// read decodes the objects of a file into the types of Kubernetes, which know each field.
func read(t *testing.T, file string) (p pods) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for document := range bytes.SplitSeq(text, []byte("\n---\n")) {
		var kind metav1.TypeMeta
		if err := yaml.Unmarshal(document, &kind); err != nil {
			t.Fatal(err)
		}
		decode := func(into any) {
			t.Helper()
			if err := yaml.UnmarshalStrict(document, into); err != nil {
				t.Errorf("%s: %s: %v", file, kind.Kind, err)
			}
		}
		switch kind.APIVersion + " " + kind.Kind {
		case "apps/v1 StatefulSet":
			var set appsv1.StatefulSet
			decode(&set)
			p.set = set.Spec
			p.template, p.selectors = set.Spec.Template, append(p.selectors, set.Spec.Selector.MatchLabels)
			if set.Spec.VolumeClaimTemplates[0].Name != set.Spec.Template.Spec.Containers[0].VolumeMounts[0].Name {
				t.Errorf("%s: the volume is not mounted", file)
			}
		case "apps/v1 Deployment":
			var d appsv1.Deployment
			decode(&d)
			p.deployment = d.Spec
			p.template, p.selectors = d.Spec.Template, append(p.selectors, d.Spec.Selector.MatchLabels)
		case "v1 Service":
			var s corev1.Service
			decode(&s)
			p.services, p.selectors = append(p.services, s), append(p.selectors, s.Spec.Selector)
		case "policy/v1 PodDisruptionBudget":
			var b policyv1.PodDisruptionBudget
			decode(&b)
			p.budget = b.Spec
			p.selectors = append(p.selectors, b.Spec.Selector.MatchLabels)
		default:
			t.Errorf("%s: %s is not checked", file, kind)
		}
	}
	return p
}

func TestFiles(t *testing.T) {
	files, err := filepath.Glob("*.yaml")
	if err != nil || len(files) != 4 {
		t.Fatalf("files %v, %v", files, err)
	}
	for _, file := range files {
		p := read(t, file)
		for _, labels := range p.selectors {
			for name, value := range labels {
				if p.template.Labels[name] != value {
					t.Errorf("%s: %v chooses none of the pods with %v", file, labels, p.template.Labels)
				}
			}
		}
		c := p.template.Spec.Containers[0]
		port := func(is intstr.IntOrString) bool {
			return slices.ContainsFunc(c.Ports, func(p corev1.ContainerPort) bool { return p.Name == is.StrVal })
		}
		for _, probe := range []*corev1.Probe{c.StartupProbe, c.ReadinessProbe, c.LivenessProbe} {
			if !port(probe.HTTPGet.Port) {
				t.Errorf("%s: no port for the probe %+v", file, probe.HTTPGet)
			}
		}
		for _, s := range p.services {
			if !port(s.Spec.Ports[0].TargetPort) {
				t.Errorf("%s: no port for the service %s", file, s.Name)
			}
		}
		// Each port is one where the program listens.
		for _, is := range c.Ports {
			listens := func(e corev1.EnvVar) bool { return e.Value == fmt.Sprint(":", is.ContainerPort) }
			if !slices.ContainsFunc(c.Env, listens) {
				t.Errorf("%s: nothing listens on the port %s", file, is.Name)
			}
		}
	}
}

// The servers look for each other under the name and the port of their service.
func TestPeersFindEachOther(t *testing.T) {
	p := read(t, "nats.yaml")
	for _, e := range p.template.Spec.Containers[0].Env {
		name, port, _ := strings.Cut(e.Value, ":")
		if e.Name != "CATGA_PEERS" {
			continue
		}
		for _, s := range p.services {
			if s.Name == name && fmt.Sprint(s.Spec.Ports[0].Port) == port && s.Spec.ClusterIP == corev1.ClusterIPNone && s.Spec.PublishNotReadyAddresses {
				return
			}
		}
	}
	t.Error("no headless service has the name and the port of CATGA_PEERS")
}

// A pod keeps receiving connections for a moment after its termination has begun, so SIGTERM must be delayed, and the
// grace period must cover that delay and the default timeouts of cluster.ListenAndServe and Node.Run.
func TestRollingUpdateRefusesNoRequest(t *testing.T) {
	const shutdownSeconds = 21 + 25
	pod := read(t, "service.yaml").template.Spec
	hooks := pod.Containers[0].Lifecycle
	if hooks == nil || hooks.PreStop == nil || hooks.PreStop.Sleep == nil || hooks.PreStop.Sleep.Seconds < 1 {
		t.Fatal("no preStop sleep delays SIGTERM")
	}
	if got, want := *pod.TerminationGracePeriodSeconds, hooks.PreStop.Sleep.Seconds+shutdownSeconds; got <= want {
		t.Errorf("the grace period is %d s, but the shutdown can take %d s", got, want)
	}
}
