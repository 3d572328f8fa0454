//go:build deploy

package deploycheck

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// TestChartUpgradeDeletesNoPod runs the StatefulSet controller. Without a kubelet no pod is
// ready, so restarting any of them would be unsafe.
func TestChartUpgradeDeletesNoPod(t *testing.T) {
	startKubernetes(t)
	controller := testcluster.Background(t, exec.Command("kube-controller-manager", "--kubeconfig", os.Getenv("KUBECONFIG"),
		"--controllers=statefulset", "--leader-elect=false", "--secure-port=0"))
	t.Cleanup(controller.Kill)
	settledPods := func(replicas int) []string {
		testcluster.Await(t, func() error {
			set := object[struct {
				Metadata struct{ Generation int }
				Status   struct{ ObservedGeneration, Replicas int }
			}](t, "statefulset/tagma")
			if set.Status.ObservedGeneration != set.Metadata.Generation || set.Status.Replicas != replicas {
				return fmt.Errorf("the controller is at %+v", set)
			}
			return nil
		})
		return strings.Fields(run(t, "kubectl", "get", "pods", "--output=jsonpath={.items[*].metadata.uid}"))
	}

	// Earlier charts left the strategy to the server, whose defaults the manual's patch removes.
	earlier := t.TempDir() + "/tagma"
	check(t, os.CopyFS(earlier, os.DirFS(chart)))
	const strategy, template = "  updateStrategy:\n    type: OnDelete\n    rollingUpdate: null\n", "/templates/statefulset.yaml"
	before, after, found := strings.Cut(read(t, earlier+template), strategy)
	if !found {
		t.Fatal("the chart's update strategy is not OnDelete")
	}
	write(t, earlier+template, before+after, 0o600)
	run(t, "helm", "install", "tagma", earlier)
	pods := settledPods(4)
	run(t, "kubectl", "patch", "statefulset", "tagma", "--patch", `{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}`)

	for replicas, values := range []string{"config.log-level=warn", "replicas=5"} {
		run(t, "helm", "upgrade", "tagma", chart, "--set", values)
		if now := settledPods(4 + replicas); strings.Join(now[:4], " ") != strings.Join(pods, " ") {
			t.Errorf("%s replaced pods: %v, then %v", values, pods, now)
		}
	}
}
