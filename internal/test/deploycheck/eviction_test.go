//go:build deploy

package deploycheck

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// The real controllers judge the evictions, while new pods are refused as by a quota or by an admission webhook that is down.
func TestChartAllowsNoMoreEvictionsThanAGroupCanLose(t *testing.T) {
	startKubernetes(t)
	controller := testcluster.Background(t, exec.CommandContext(t.Context(), "kube-controller-manager", "--kubeconfig", os.Getenv("KUBECONFIG"),
		"--controllers=statefulset,disruption", "--leader-elect=false", "--secure-port=0"))
	t.Cleanup(controller.Kill)
	for release, layout := range map[string]struct {
		values         string
		nodes, allowed int
	}{
		"four":        {"--set=replicas=4", 4, 1},
		"seven":       {"--set=replicas=7", 7, 2},
		"many-groups": {"--set=replicas=8,groupSize=4", 8, 1},
		"three-zones": {threeZones, 6, 2},
		"four-zones":  {"--set=zones={a,b,c,d}", 4, 1},
		"nine":        {"--set=zones={a,b,c},replicas=9,groupSize=9", 9, 3},
		"scaled":      {"--set=zones={a,b,c,d}", 5, 1},
		"twelve":      {"--set=zones={a,b,c},replicas=12,groupSize=6", 12, 2},
	} {
		run(t, "kubectl", "create", "priorityclass", release, "--value=1")
		run(t, "helm", "install", release, chart, layout.values, "--set=priorityClassName="+release)
		unlisted := 0
		if release == "scaled" { // the chart does not know the pod that this adds
			run(t, "kubectl", "scale", "statefulset", "scaled-a", "--replicas=2")
			unlisted = 1
		}
		pods := awaitPods(t, release, layout.nodes)
		run(t, "kubectl", append([]string{"patch", "pod", "--subresource=status", "--type=merge", // in place of a kubelet
			`--patch={"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}}`}, pods...)...)
		run(t, "kubectl", "delete", "priorityclass", release)
		evicted := 0
		for _, pod := range pods { // zone by zone
			awaitBudget(t, release, layout.nodes-unlisted-evicted)
			if evict(t, pod) {
				evicted++
			}
		}
		if evicted != layout.allowed {
			t.Errorf("%s: %d of %d nodes were evicted, want %d", release, evicted, layout.nodes, layout.allowed)
		}
	}
}

// awaitPods returns the names of a release's pods, in order.
func awaitPods(t *testing.T, release string, count int) (pods []string) {
	t.Helper()
	testcluster.Await(t, func() error {
		pods = strings.Fields(run(t, "kubectl", "get", "pods", "--selector=app.kubernetes.io/instance="+release, "--output=jsonpath={.items[*].metadata.name}"))
		if len(pods) != count {
			return fmt.Errorf("the pods are %v", pods)
		}
		return nil
	})
	return pods
}

// awaitBudget waits until the controller has counted the healthy pods, and has seen the last eviction take effect.
func awaitBudget(t *testing.T, release string, healthy int) {
	t.Helper()
	testcluster.Await(t, func() error {
		got := run(t, "kubectl", "get", "poddisruptionbudget", release, "--output=jsonpath={.status.currentHealthy}{.status.disruptedPods}")
		if strings.TrimSpace(got) != fmt.Sprint(healthy) {
			return fmt.Errorf("the budget counts %s healthy pods, want %d", got, healthy)
		}
		return nil
	})
}

// evict reports whether the disruption budget allows an eviction.
func evict(t *testing.T, pod string) bool {
	t.Helper()
	body := write(t, filepath.Join(t.TempDir(), "eviction"), fmt.Sprintf(`{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":%q}}`, pod), 0o600)
	_, err := try("kubectl", "create", "--raw", "/api/v1/namespaces/default/pods/"+pod+"/eviction", "--filename", body)
	if err != nil && !strings.Contains(err.Error(), "disruption budget") {
		t.Fatal(err)
	}
	return err == nil
}

func TestChartSpreadsGatewaysOverZones(t *testing.T) {
	out := run(t, "helm", "template", chart, threeZones, "--set=gateway.enabled=true,zoneSpread=DoNotSchedule", "--show-only=templates/gateway.yaml")
	if want := "topologyKey: topology.kubernetes.io/zone maxSkew: 1 whenUnsatisfiable: DoNotSchedule"; !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
		t.Errorf("the gateways lack %q", want)
	}
}
