//go:build deploy

package deploycheck

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/tagma-db/tagma/internal/test/compat"
)

// manifest has the fields of the chart's objects that the tests in this file read.
type manifest struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		Template  podTemplate
		Endpoints []struct{ Relabelings []relabeling }
	}
}

type podTemplate struct {
	Metadata struct{ Annotations map[string]string }
	Spec     struct {
		ServiceAccountName string      `yaml:"serviceAccountName"`
		InitContainers     []container `yaml:"initContainers"`
		Containers         []container
		Volumes            []struct {
			Name      string
			ConfigMap struct{ Name string } `yaml:"configMap"`
		}
	}
}

type container struct {
	Image   string
	EnvFrom []struct {
		SecretRef struct{ Name string } `yaml:"secretRef"`
	} `yaml:"envFrom"`
	VolumeMounts []struct {
		Name      string
		MountPath string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
}

type relabeling struct {
	SourceLabels       []string `yaml:"sourceLabels"`
	TargetLabel        string   `yaml:"targetLabel"`
	Regex, Replacement string
}

// render returns the objects of a release, given the text of its values.
func render(t *testing.T, chart, release, values string, flags ...string) (objects []manifest) {
	t.Helper()
	args := []string{"template", release, chart, "--values", write(t, t.TempDir()+"/values.yaml", values, 0o600)}
	for decoder := yaml.NewDecoder(strings.NewReader(run(t, "helm", append(args, flags...)...))); ; {
		var m manifest
		err := decoder.Decode(&m)
		if errors.Is(err, io.EOF) {
			return objects
		}
		check(t, err)
		objects = append(objects, m)
	}
}

func nodePods(t *testing.T, values string) podTemplate {
	t.Helper()
	return render(t, chart, "shop", values, "--show-only=templates/statefulset.yaml")[0].Spec.Template
}

// configMaps returns the ConfigMap behind each path of a container. It fails for names and paths that Kubernetes refuses.
func (p podTemplate) configMaps(t *testing.T, c container) map[string]string {
	t.Helper()
	volumes, paths := map[string]string{}, map[string]string{}
	for _, v := range p.Spec.Volumes {
		volumes[v.Name] = v.ConfigMap.Name
	}
	for _, m := range c.VolumeMounts {
		source, exists := volumes[m.Name]
		if !exists && m.Name != "data" {
			t.Errorf("%s is mounted from %s, which is no volume", m.MountPath, m.Name)
		}
		paths[m.MountPath] = source
	}
	if len(volumes) != len(p.Spec.Volumes) || len(paths) != len(c.VolumeMounts) {
		t.Errorf("a volume or a path occurs twice in %+v and %+v", p.Spec.Volumes, c.VolumeMounts)
	}
	maps.DeleteFunc(paths, func(_, source string) bool { return source == "" })
	return paths
}

// backupAccess sets every value by which a backup reaches its series. Some volumes and paths are the nodes' too.
const backupAccess = `
caBundle: "-----BEGIN CERTIFICATE-----"
podAnnotations: {owner: nodes}
extraVolumes: [{name: extra, configMap: {name: audit}}, {name: both, configMap: {name: both}}]
extraVolumeMounts: [{name: extra, mountPath: /audit}, {name: both, mountPath: /both}]
backup:
  s3SecretName: aws
  serviceAccountName: archiver
  podAnnotations: {owner: backups, iam.amazonaws.com/role: archiver}
  extraVolumes:
    - {name: token, configMap: {name: token}}
    - {name: extra, configMap: {name: profile}}
    - {name: config, configMap: {name: settings}}
    - {name: both, configMap: {name: both}}
  extraVolumeMounts:
    - {name: token, mountPath: /token}
    - {name: extra, mountPath: /profile}
    - {name: config, mountPath: /settings}
    - {name: both, mountPath: /both}
    - {name: backups, mountPath: /tmp}
`

func TestChartRestoresWithEveryOptionOfTheBackup(t *testing.T) {
	pod := nodePods(t, backupAccess+"restore: {url: s3://b/p}")
	restore := pod.Spec.InitContainers[1]
	if got := fmt.Sprint(pod.Spec.ServiceAccountName, restore.EnvFrom); got != "archiver[{{aws}}]" {
		t.Errorf("the restore has the service account and the Secret %s", got)
	}
	for name, want := range map[string]string{"owner": "nodes", "iam.amazonaws.com/role": "archiver", "eks.amazonaws.com/skip-containers": "identity,node"} {
		if got := pod.Metadata.Annotations[name]; got != want {
			t.Errorf("the annotation %s is %q, want %q", name, got, want)
		}
	}
	want := map[string]string{"/etc/tagma/ca": "shop-ca", "/audit": "audit", "/both": "both", "/token": "token", "/profile": "profile", "/settings": "settings"}
	if got := pod.configMaps(t, restore); !maps.Equal(got, want) {
		t.Errorf("the restore mounts %v, want %v", got, want)
	}
	node := pod.Spec.Containers[0]
	if got := pod.configMaps(t, node); len(node.EnvFrom) > 0 || !maps.Equal(got, map[string]string{"/etc/tagma/config": "shop", "/audit": "audit", "/both": "both"}) {
		t.Errorf("the running node has %v and mounts %v", node.EnvFrom, got)
	}
	if after := fmt.Sprint(nodePods(t, backupAccess)); regexp.MustCompile("archiver|aws|token|profile|settings").MatchString(after) {
		t.Errorf("without a restore, the nodes have something of the backups: %s", after)
	}
}

func TestChartDecidesForEachOptionOfTheBackupWhetherARestoreHasIt(t *testing.T) {
	// The others say when backups run and what they keep. A restore has the resources of its node,
	// needs no client key, and has restore.url and restore.encrypted for url and encryptTo.
	others := []string{"enabled", "schedule", "keep", "keepDaily", "pruneDamaged", "storage", "resources", "secretName", "url", "encryptTo"}
	var access struct{ Backup map[string]yaml.Node }
	check(t, yaml.Unmarshal([]byte(backupAccess), &access))
	for name := range parseYAML[struct{ Backup map[string]yaml.Node }](t, "deploy/helm/tagma/values.yaml").Backup {
		if _, shared := access.Backup[name]; !shared && !slices.Contains(others, name) {
			t.Errorf("give backup.%s to the restore and add it to backupAccess, or list it in this test", name)
		}
	}
}

func TestChartShortensOnlyNamesThatAreTooLong(t *testing.T) {
	const values = "{backup: {enabled: true}, gateway: {enabled: true}, serviceMonitor: {enabled: true}, caBundle: -----BEGIN CERTIFICATE-----}"
	limits := map[string]int{"StatefulSet": 52, "CronJob": 52, "Service": 63}
	fits := func(m manifest) bool { return limits[m.Kind] == 0 || len(m.Metadata.Name) <= limits[m.Kind] }
	released, owners := compat.NewestRelease.Source(t)+"/deploy/helm/tagma", map[string]string{}
	for _, length := range []int{4, 45, 46, 47, 48, 52, 53} {
		for _, last := range []string{"x", "y"} { // names that differ only at their end
			release := strings.Repeat("a-", 26)[:length-2] + "a" + last
			names := map[string]bool{}
			for _, m := range render(t, chart, release, values) {
				name := m.Kind + "/" + m.Metadata.Name
				if !fits(m) || !regexp.MustCompile(`^[a-z][-a-z0-9]*[a-z0-9]$`).MatchString(m.Metadata.Name) || owners[name] != "" {
					t.Errorf("release %s has %s, which is invalid, or also belongs to %q", release, name, owners[name])
				}
				names[name], owners[name] = true, release
			}
			for _, m := range render(t, released, release, values) {
				if name := m.Kind + "/" + m.Metadata.Name; fits(m) && !names[name] {
					t.Errorf("an upgrade renames %s", name)
				}
			}
		}
	}
}

func TestChartKeepsTheDigitsOfANumericTag(t *testing.T) {
	for tag, want := range map[string]string{"20260101": "20260101", "7": "7", "0.6": "0.6", `"1.10"`: "1.10", `"1234e56"`: "1234e56"} {
		if got := nodePods(t, "image: {tag: "+tag+"}").Spec.Containers[0].Image; got != "tagma:"+want {
			t.Errorf("the tag %s gives the image %s", tag, got)
		}
	}
	values := write(t, t.TempDir()+"/values.yaml", "image: {tag: 1234e56}", 0o600)
	if _, err := try("helm", "template", chart, "--values", values); err == nil || !strings.Contains(err.Error(), "in quotes") {
		t.Errorf("a tag that has lost digits gives %v", err)
	}
}

// targetLabels relabels a target of one of the chart's Services as Prometheus does.
func targetLabels(rules []relabeling, service string) string {
	labels := map[string]string{"__meta_kubernetes_service_label_app_kubernetes_io_name": service, "__meta_kubernetes_pod_name": service + "-0"}
	for _, r := range rules {
		pattern := regexp.MustCompile("^(?:" + cmp.Or(r.Regex, "(.*)") + ")$")
		if source := labels[r.SourceLabels[0]]; pattern.MatchString(source) {
			labels[r.TargetLabel] = pattern.ReplaceAllString(source, cmp.Or(r.Replacement, "$1"))
		}
	}
	return fmt.Sprintf("job=%q,instance=%q,tagma_role=%q", labels["job"], labels["instance"], labels["tagma_role"])
}

func TestMonitoringAlertsForDeadNodesInAnyNamespace(t *testing.T) {
	const test = `
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series: [{series: 'up{%s}', values: 0x10}, {series: 'up{%s}', values: 0x10}]
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="TagmaNodeDown",instance="tagma-0"}', value: 1}
          - {labels: '{alertname="TagmaClusterDown"}', value: 1}`
	for _, source := range []string{root, compat.NewestRelease.Source(t)} {
		for namespace, release := range map[string]string{"default": "shop", "api-gateway": "shop", "prod": "gateway-store"} {
			rules := render(t, source+"/deploy/helm/tagma", release, "serviceMonitor: {enabled: true}",
				"--namespace", namespace, "--show-only=templates/servicemonitor.yaml")[0].Spec.Endpoints[0].Relabelings
			node, gateway := targetLabels(rules, "tagma"), targetLabels(rules, "tagma-gateway")
			if source == root && (!strings.HasSuffix(node, `role="node"`) || !strings.HasSuffix(gateway, `role="gateway"`)) {
				t.Errorf("the targets have the labels %s and %s", node, gateway)
			}
			dir := t.TempDir()
			check(t, os.CopyFS(dir, os.DirFS(rulesDir)))
			run(t, "promtool", "test", "rules", write(t, dir+"/test.yml", strings.ReplaceAll(fmt.Sprintf(test, node, gateway), `,tagma_role=""`, ""), 0o600))
		}
	}
}
