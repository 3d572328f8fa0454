//go:build deploy

package deploycheck

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

const chart = root + "/deploy/helm/tagma"

func TestChartLint(t *testing.T) {
	run(t, "helm", "lint", "--strict", chart)
	budgets := map[string]int{"replicas=3": 0, "replicas=4": 1, "replicas=6": 1, "replicas=7": 2}
	for n := quorum.Size(1); n <= 10; n++ {
		budgets[fmt.Sprint("replicas=12,groupSize=", n)] = n.Outages()
	}
	for values, want := range budgets {
		if out := run(t, "helm", "template", chart, "--set", values); !strings.Contains(out, fmt.Sprintf("maxUnavailable: %d\n", want)) {
			t.Errorf("%s: the disruption budget is not %d", values, want)
		}
	}
	for _, values := range []string{"zones={a,a}", "zones={a,b,c,d,e}", "zones={a/b}", "replicas=0", "groupSize=7", "replica=4", "bootstrapUntil=soon", "caBundle=ca.pem", "gateway.enable=true", "restore.url=backups"} {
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

// The old pods of a rolling update would otherwise count, and the new ones could all go to the other zones.
func TestChartSpreadsEachRevisionOfTheGateways(t *testing.T) {
	out := run(t, "helm", "template", chart, "--set", "gateway.enabled=true", "--show-only", "templates/gateway.yaml")
	if all, keyed := strings.Count(out, "topologyKey:"), strings.Count(out, "matchLabelKeys: [pod-template-hash]"); all == 0 || keyed != all {
		t.Errorf("%d of %d constraints count only one revision:\n%s", keyed, all, out)
	}
}

// A backup that finds damage fails its job, so the prune has to come first.
func TestChartDeletesDamagedBackupsOnlyOnRequest(t *testing.T) {
	if out := run(t, "helm", "template", chart, "--set", "backup.enabled=true"); strings.Contains(out, "--damaged") {
		t.Error("the chart deletes damaged backups by default")
	}
	out := run(t, "helm", "template", chart, "--set", "backup.enabled=true,backup.pruneDamaged=true,backup.url=s3://b/p")
	if prune := strings.Index(out, `[backup, prune, "s3://b/p", --damaged]`); prune < 0 || prune > strings.Index(out, "--incremental") {
		t.Errorf("the job does not delete damaged backups before it takes one:\n%s", out)
	}
}

// `helm upgrade --reuse-values` replaces the chart's defaults with those of the installed chart.
func TestChartAcceptsTheValuesOfThePreviousRelease(t *testing.T) {
	values, dir := read(t, compat.NewestRelease.Source(t)+"/deploy/helm/tagma/values.yaml"), t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS(chart)))
	write(t, dir+"/values.yaml", values, 0o644)
	out := run(t, "helm", "template", "shop", dir, "--set", "backup.enabled=true,image.tag=new")
	if images := strings.Count(out, `image: "tagma:new"`); images != 4 {
		t.Errorf("%d containers have the new image, want the two of a node and the two of a backup", images)
	}
}

func TestChartKeepsKeysAndGatewaysPrivate(t *testing.T) {
	gateways := run(t, "helm", "template", chart, "--show-only=templates/gateway.yaml", "--set=gateway.enabled=true")
	if !strings.Contains(gateways, "--cacert=") {
		t.Error("by default, the gateways serve clients without a certificate")
	}
	nodes := run(t, "helm", "template", chart, "--show-only=templates/statefulset.yaml", "--set=restore.url=s3://b/p")
	_, running, _ := strings.Cut(nodes, " containers:")
	for _, secret := range []string{"identities", "restore"} {
		if mount := "{name: " + secret + ", mountPath:"; !strings.Contains(nodes, mount) || strings.Contains(running, mount) {
			t.Errorf("the volume %s must be mounted by an init container, and not by the running node", secret)
		}
	}
}

func TestChartServesDynamoDB(t *testing.T) {
	previous := t.TempDir()
	check(t, os.CopyFS(previous, os.DirFS(chart)))
	write(t, previous+"/values.yaml", read(t, compat.NewestRelease.Source(t)+"/deploy/helm/tagma/values.yaml"), 0o644)
	etcd := []string{"--listen=:2379", "--advertise=", "--cacert=", "{name: etcd, port: 2379}", "{name: etcd, containerPort: 2379}"}
	dynamoDB := []string{"--dynamodb-listen=:8000", "{name: dynamodb, port: 8000}", "{name: dynamodb, containerPort: 8000}"}
	keys := []string{"--dynamodb-key=/etc/tagma/dynamodb/b.c", "{name: dynamodb-1, mountPath: /etc/tagma/dynamodb/b.c,", "dynamodb-1\n          secret: {secretName: \"b.c\""}
	none := []string{"--listen=none"}
	for values, want := range map[string][]string{
		"null":                                   etcd,
		"{only: true, secretNames: [a, b.c]}":    etcd,
		"{enabled: true}":                        slices.Concat(etcd, dynamoDB),
		"{enabled: true, only: true}":            slices.Concat(none, dynamoDB),
		"{enabled: true, secretNames: [a, b.c]}": slices.Concat(etcd, dynamoDB, keys),
	} {
		text := "gateway: {enabled: true, dynamodb: " + values + "}"
		file := write(t, t.TempDir()+"/values.yaml", strings.Replace(text, ", dynamodb: null", "", 1), 0o600)
		for _, source := range []string{chart, previous} {
			out := run(t, "helm", "template", source, "--show-only=templates/gateway.yaml", "--values", file)
			for _, line := range slices.Concat(etcd, dynamoDB, keys, none) {
				if got := strings.Contains(out, line); got != slices.Contains(want, line) {
					t.Errorf("%s with %s: has %q is %v", source, text, line, got)
				}
			}
		}
	}
}

func TestComposeFile(t *testing.T) {
	run(t, "docker-compose", "--file", root+"/deploy/compose.yaml", "--profile=init", "config", "--quiet")
}

// allValues turns on every part of the chart but the ServiceMonitor, whose kind needs the Prometheus Operator.
const allValues = `
priorityClassName: system-cluster-critical
caBundle: "-----BEGIN CERTIFICATE-----"
podAnnotations: {owner: nodes}
serviceAnnotations: {owner: service}
extraVolumes: [{name: extra, emptyDir: {}}]
extraVolumeMounts: [{name: extra, mountPath: /node}]
restore: {url: /node/backup, encrypted: false, extraArgs: [--mark-compacted]}
gateway:
  enabled: true
  dynamodb: {enabled: true, secretNames: [billing]}
  service: {type: LoadBalancer, annotations: {owner: balancer}}
  podAnnotations: {owner: gateways}
  extraVolumes: [{name: extra, emptyDir: {}}]
  extraVolumeMounts: [{name: extra, mountPath: /gateway}]
backup:
  enabled: true
  podAnnotations: {owner: backups}
  extraVolumes: [{name: extra, emptyDir: {}}]
  extraVolumeMounts: [{name: extra, mountPath: /backup}]
`

func TestChartValuesReachTheAPIServer(t *testing.T) {
	startKubernetes(t)
	rendered := run(t, "helm", "template", "shop", chart, "--values", write(t, t.TempDir()+"/values.yaml", allValues, 0o600))
	run(t, "kubectl", "create", "--validate=strict", "--warnings-as-errors", "--filename", write(t, t.TempDir()+"/chart.yaml", rendered, 0o600))
	const pod = "{..annotations.owner} {..priorityClassName} {..containers[0].volumeMounts[?(@.name=='extra')].mountPath} {..resources.limits.memory}"
	for _, c := range [][3]string{
		{"statefulset/shop", pod, "nodes system-cluster-critical /node 2Gi 2Gi 2Gi"},
		{"deployment/shop-gateway", pod, "gateways system-cluster-critical /gateway 1Gi"},
		{"cronjob/shop-backup", pod, "backups system-cluster-critical /backup 2Gi 2Gi"},
		{"statefulset/shop", "{..initContainers[1].args[*]}", "restore /node/backup --dir=/var/lib/tagma/node --proposal=/etc/tagma/restore/restore.txt --mark-compacted"},
		{"service/shop", "{..annotations.owner}", "service"},
		{"service/shop-gateway", "{..annotations.owner} {.spec.type} {..ports[*].name}", "balancer LoadBalancer etcd"},
	} {
		if got := run(t, "kubectl", "get", c[0], "--output=jsonpath="+c[1]); got != c[2] {
			t.Errorf("%s has %q, want %q", c[0], got, c[2])
		}
	}
}

func TestChartServiceMonitorSelectsNodesAndGateways(t *testing.T) {
	out := run(t, "helm", "template", "shop", chart, "--namespace=prod", "--show-only=templates/servicemonitor.yaml", "--set=serviceMonitor.enabled=true,serviceMonitor.labels.team=data")
	var monitor struct {
		Metadata struct{ Labels map[string]string }
		Spec     struct {
			Selector struct {
				Expressions []struct{ Values []string } `yaml:"matchExpressions"`
			}
			Endpoints []struct {
				Port        string
				Relabelings []struct{ Replacement string }
			}
		}
	}
	check(t, yaml.Unmarshal([]byte(out), &monitor))
	got := fmt.Sprintf("%s %v", monitor.Metadata.Labels["team"], monitor.Spec)
	if want := "data {{[{[tagma tagma-gateway]}]} [{metrics [{prod/shop/$1} {node} {gateway} {}]}]}"; got != want {
		t.Errorf("the ServiceMonitor has %s, want %s", got, want)
	}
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
