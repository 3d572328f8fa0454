//go:build deploy

package deploycheck

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

const threeZones = "--values=" + chart + "/values-three-zones.yaml"

// nodeSet has the fields of a StatefulSet that decide which node runs where.
type nodeSet struct {
	Metadata struct{ Name string }
	Spec     struct {
		Replicas    int
		ServiceName string `yaml:"serviceName"`
		Selector    struct {
			Labels map[string]string `yaml:"matchLabels"`
		}
		Template struct {
			Spec struct {
				Affinity struct {
					Hosts struct {
						Required struct {
							Terms []struct {
								Expressions []struct {
									Key, Operator string
									Values        []string
								} `yaml:"matchExpressions"`
							} `yaml:"nodeSelectorTerms"`
						} `yaml:"requiredDuringSchedulingIgnoredDuringExecution"`
					} `yaml:"nodeAffinity"`
				}
				Volumes []struct {
					Projected struct {
						Sources []struct {
							Secret struct {
								Name  string
								Items []struct{ Path string }
							}
						}
					}
				}
			}
		}
	}
}

// placedNodes returns, by the name of its Secret, each pod's address and the zones in which it may run.
func placedNodes(t *testing.T, flags ...string) map[string]string {
	t.Helper()
	placed, selectors := map[string]string{}, map[string]bool{}
	out := run(t, "helm", append([]string{"template", "shop", chart, "--namespace=prod", "--show-only=templates/statefulset.yaml"}, flags...)...)
	for _, text := range strings.Split(out, "---\n")[1:] {
		var set nodeSet
		check(t, yaml.Unmarshal([]byte(text), &set))
		selector, pod := fmt.Sprint(set.Spec.Selector.Labels), set.Spec.Template.Spec
		if selectors[selector] {
			t.Errorf("two StatefulSets select %s", selector)
		}
		selectors[selector] = true
		for _, source := range pod.Volumes[1].Projected.Sources {
			for i := range set.Spec.Replicas {
				if name := fmt.Sprint(set.Metadata.Name, "-", i); source.Secret.Items[0].Path == name+"/"+client.KeyFile {
					placed[source.Secret.Name] += fmt.Sprintf("%s.%s.prod.svc:7400 %v", name, set.Spec.ServiceName, pod.Affinity.Hosts.Required.Terms)
				}
			}
		}
	}
	return placed
}

// The genesis is that of the manual's command, so a pod must run in the zone that the cluster believes it to be in.
func TestChartRunsEachNodeInItsZone(t *testing.T) {
	run(t, "helm", "lint", "--strict", chart, threeZones)
	for _, nodes := range []int{6, 7, 12} {
		var addresses []string
		for id := range nodes {
			addresses = append(addresses, fmt.Sprintf("shop-%c-%d.shop.prod.svc", 'a'+id%3, id/3))
		}
		g, err := founding.Plan("shop", false, addresses)
		check(t, err)
		check(t, (&founding.Options{Operators: 1, GroupSize: 6, Zones: []string{"zone-a", "zone-b", "zone-c"}}).Apply(g))
		replicas := fmt.Sprint("--set=replicas=", nodes)
		placed := placedNodes(t, threeZones, replicas)
		if len(placed) != nodes {
			t.Errorf("%d nodes have the pods %v", nodes, placed)
		}
		for _, n := range g.Nodes {
			want := fmt.Sprintf("%s [{[{topology.kubernetes.io/zone In [%s]}]}]", n.Address, n.Zone)
			if got := placed[fmt.Sprint("shop-node-", n.ID)]; got != want {
				t.Errorf("node %d of %d runs at %q, want %q", n.ID, nodes, got, want)
			}
		}
		if out := run(t, "helm", "template", chart, threeZones, replicas); !strings.Contains(out, fmt.Sprintf("minAvailable: %d\n", nodes-2)) {
			t.Errorf("%d nodes in groups of six do not have a disruption budget of 2", nodes)
		}
	}
}

func TestChartKeepsTheZonesOfARelease(t *testing.T) {
	startKubernetes(t)
	notes := run(t, "helm", "install", "shop", chart, threeZones, "--set=zones={west,east,north}")
	want := []string{"a-0@west", "b-0@east", "c-0@north", "a-1@west", "b-1@east", "c-1@north"}
	var got []string
	for id, m := range regexp.MustCompile(`shop-(\w-\d)\.shop\.default\.svc:7400(@\w+) \(Secret shop-node-(\d)\)`).FindAllStringSubmatch(notes, -1) {
		if m[3] == fmt.Sprint(id) {
			got = append(got, m[1]+m[2])
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the notes name the nodes %v, want %v", got, want)
	}
	run(t, "helm", "install", "plain", chart)
	for _, c := range [][2]string{{"shop", "zones=null"}, {"shop", "zones={east,west,north}"}, {"shop", "zones={west,east,north,south}"}, {"plain", "zones={a,b,c}"}} {
		if _, err := try("helm", "upgrade", c[0], chart, "--reset-then-reuse-values", "--set", c[1]); err == nil || !strings.Contains(err.Error(), "zones cannot change") {
			t.Errorf("release %s with %s: %v", c[0], c[1], err)
		}
	}
	run(t, "helm", "upgrade", "plain", chart, "--set=replicas=5")
	run(t, "helm", "upgrade", "shop", chart, "--reset-then-reuse-values", "--set=replicas=9")
	const sets = "{range .items[*]}{.metadata.name}={.spec.replicas} {end}"
	if got := strings.TrimSpace(run(t, "kubectl", "get", "statefulsets", "--output=jsonpath="+sets)); got != "plain=5 shop-a=3 shop-b=3 shop-c=3" {
		t.Errorf("the StatefulSets are %s", got)
	}
}
