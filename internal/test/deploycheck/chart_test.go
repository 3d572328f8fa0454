//go:build deploy

package deploycheck

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

const chart = root + "/deploy/helm/tagma"

func TestChartLint(t *testing.T) {
	run(t, "helm", "lint", "--strict", chart)
	for values, f := range map[string]int{"replicas=3": 0, "replicas=4": 1, "replicas=6": 1, "replicas=7": 2, "replicas=12,groupSize=4": 1} {
		if out := run(t, "helm", "template", chart, "--set", values); !strings.Contains(out, fmt.Sprintf("maxUnavailable: %d\n", f)) {
			t.Errorf("%s: the disruption budget is not %d", values, f)
		}
	}
	for _, values := range []string{"replicas=0", "groupSize=7", "replica=4", "bootstrapUntil=soon"} {
		if _, err := try("helm", "template", chart, "--set", values); err == nil {
			t.Errorf("%s was accepted", values)
		}
	}
}

func TestChartSendsEncryptedBackupsToS3(t *testing.T) {
	out := run(t, "helm", "template", "shop", chart, "--set", "backup.enabled=true,backup.url=s3://b/p,backup.s3SecretName=aws,backup.encryptTo={age1a,age1b}")
	for _, want := range []string{`[backup, "s3://b/p",`, `prune, "s3://b/p",`, `secretRef: {name: "aws"}`, `TAGMA_ENCRYPT_TO, value: "age1a,age1b"`} {
		if !strings.Contains(out, want) {
			t.Errorf("the chart lacks %s", want)
		}
	}
}

func TestChartSchedulesBackups(t *testing.T) {
	run(t, "helm", "lint", "--strict", chart, "--set", "backup.enabled=true")
	if strings.Contains(run(t, "helm", "template", chart), "CronJob") {
		t.Error("backups are scheduled without a Secret for them")
	}
	out := run(t, "helm", "template", "shop", chart, "--set", "backup.enabled=true,backup.keep=3")
	for _, want := range []string{"kind: CronJob", "concurrencyPolicy: Forbid", "--incremental", "--keep=3, --keep-daily=14", `secretName: "shop-backup"`} {
		if !strings.Contains(out, want) {
			t.Errorf("the chart lacks %s", want)
		}
	}
}

func TestComposeFile(t *testing.T) {
	run(t, "docker-compose", "--file", root+"/deploy/compose.yaml", "--profile=init", "config", "--quiet")
}

// startKubernetes points kubectl and helm at a new API server that enforces the
// restricted Pod Security Standard.
func startKubernetes(t *testing.T) {
	dir, token := t.TempDir(), rand.Text()
	etcd, port := "http://"+testport.Address(t), strconv.Itoa(testport.Range(t, 1))
	testcluster.Background(t, exec.Command("etcd", "--data-dir", dir+"/etcd", "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", "http://"+testport.Address(t)))
	key := write(t, dir+"/accounts.pem", run(t, "openssl", "ecparam", "-genkey", "-noout", "-name", "prime256v1"), 0o600)
	server := testcluster.Background(t, exec.Command("kube-apiserver", "--etcd-servers", etcd, "--cert-dir", dir, "--secure-port", port,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24",
		"--service-account-issuer=test", "--service-account-key-file", key, "--service-account-signing-key-file", key,
		"--disable-admission-plugins=ServiceAccount", "--token-auth-file", write(t, dir+"/tokens", token+",admin,1,system:masters", 0o600)))
	t.Cleanup(server.Kill)
	t.Setenv("KUBECACHEDIR", dir+"/cache")
	t.Setenv("KUBECONFIG", write(t, dir+"/kubeconfig", fmt.Sprintf(`
clusters: [{name: test, cluster: {server: "https://127.0.0.1:%s", certificate-authority: apiserver.crt}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: default}}]
current-context: test`, port, token), 0o600))
	awaitSuccess(t, "kubectl", "get", "--raw=/readyz")
	awaitSuccess(t, "kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted", "pod-security.kubernetes.io/warn=restricted")
}

func object[T any](t *testing.T, name string) (value T) {
	check(t, json.Unmarshal([]byte(run(t, "kubectl", "get", name, "--output=json")), &value))
	return value
}

// applySecret stores the regular files of a directory.
func applySecret(t *testing.T, name, dir string) {
	run(t, "kubectl", "delete", "secret", name, "--ignore-not-found", "--wait=false")
	run(t, "kubectl", "create", "secret", "generic", name, "--from-file", dir)
}

// installChart validates and installs the chart, and returns the stored pod template.
func installChart(t *testing.T, port int, bootstrap time.Duration) podSpec {
	values := fmt.Sprintf("--set=ports.node=%d,ports.metrics=%d,bootstrapUntil=%s", port, port+1, time.Now().Add(bootstrap).Format(time.RFC3339))
	rendered := write(t, t.TempDir()+"/chart.yaml", run(t, "helm", "template", "validated", chart, values), 0o600)
	run(t, "kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "--filename", rendered)
	run(t, "helm", "upgrade", "--install", "tagma", chart, values)
	return object[struct {
		Spec struct{ Template struct{ Spec podSpec } }
	}](t, "statefulset/tagma").Spec.Template.Spec
}

func TestChartFormsCluster(t *testing.T) {
	tagma, dir, port := buildTagma(t), t.TempDir()+"/cluster", testport.Range(t, 2)
	startKubernetes(t)
	t.Setenv("TAGMA_DIR", dir)
	t.Setenv("TAGMA_TIMEOUT", "1m")
	var pods []*localPod
	args := []string{"init"}
	for i := range 4 {
		pods = append(pods, &localPod{binary: tagma, name: fmt.Sprint("tagma-", i), ip: fmt.Sprint("127.0.0.", 10+i), dir: sharedDir(t)})
		args = append(args, fmt.Sprintf("--node=%s:%d", pods[i].ip, port))
	}
	run(t, tagma, args...)
	for _, name := range []string{"node-0", "node-1", "node-2", "client"} {
		applySecret(t, "tagma-"+name, filepath.Join(dir, name))
	}
	spec := installChart(t, port, time.Hour)
	if pods[3].initialize(t, spec) == nil {
		t.Fatal("a pod was initialized without its Secret")
	}
	check(t, pods[0].initialize(t, spec))
	applySecret(t, "tagma-node-3", filepath.Join(dir, "node-3"))
	for _, m := range spec.first().VolumeMounts {
		if m.Name == "identities" {
			t.Error("a running node can read the other nodes' keys")
		}
	}
	startPods := func(pods ...*localPod) {
		for _, p := range pods {
			p.start(t, spec)
		}
		for _, p := range pods {
			p.awaitProbes(t, spec)
		}
		awaitSuccess(t, tagma, "status", "--timeout=5s")
	}
	loseVolume := func(p *localPod) {
		p.Kill()
		check(t, os.RemoveAll(p.dir+"/data"))
	}
	startPods(pods...)
	spec = installChart(t, port, -time.Hour)
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		run(t, tagma, "put", "key", signal.String())
		for _, p := range pods {
			_ = p.Stop(signal) // the error reports the signal
		}
		startPods(pods...)
		if got := run(t, tagma, "get", "key", "--print-value-only"); got != signal.String() {
			t.Fatalf("read %q after the restart, want %q", got, signal)
		}
	}

	loseVolume(pods[1])
	startPods(pods[1])
	if read(t, pods[1].dir+"/data/node/key.pem") == read(t, dir+"/node-1/key.pem") {
		t.Error("a node that lost its volume still uses its old key")
	}

	loseVolume(pods[1]) // the Secret's key is retired now, so this needs an operator
	run(t, tagma, "node", "replace", "1", "--out", dir+"/replacement")
	applySecret(t, "tagma-node-1", dir+"/replacement")
	startPods(pods[1])
	checkSidecar(t, tagma)
}

func checkSidecar(t *testing.T, tagma string) {
	listen, port := testport.Address(t), strconv.Itoa(testport.Range(t, 1))
	example := strings.ReplaceAll(read(t, root+"/deploy/helm/gateway-sidecar.yaml"), "2381", port)
	run(t, "kubectl", "create", "--validate=strict", "--warnings-as-errors", "--filename", write(t, t.TempDir()+"/pod.yaml", example, 0o600))
	spec := object[struct{ Spec podSpec }](t, "pod/app").Spec
	t.Setenv("TAGMA_LISTEN", listen)
	pod := &localPod{binary: tagma, name: "app", ip: "127.0.0.20", dir: sharedDir(t)}
	pod.start(t, spec)
	pod.awaitProbes(t, spec)
	const path = "/v1/keys/key"
	_, err := get("http://" + listen + path)
	check(t, err)
	if _, err := get("http://" + pod.ip + ":" + port + path); err == nil {
		t.Error("the metrics listener serves stored values")
	}
}
