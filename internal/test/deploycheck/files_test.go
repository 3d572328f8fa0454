package deploycheck

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// The tests in this file need no other programs.

func parseYAML[T any](t *testing.T, path string) (value T) {
	t.Helper()
	raw, err := os.ReadFile("../../../" + path)
	if err == nil {
		err = yaml.Unmarshal(raw, &value)
	}
	if err != nil {
		t.Fatal(err)
	}
	return value
}

func TestGatewaysHaveATemporaryDirectory(t *testing.T) {
	type mount struct {
		Target    string
		MountPath string `yaml:"mountPath"`
		ReadOnly  bool   `yaml:"readOnly"`
	}
	compose := parseYAML[struct {
		Services struct{ Gateway struct{ Volumes []mount } }
	}](t, "deploy/compose.yaml")
	sidecar := parseYAML[struct {
		Spec struct {
			InitContainers []struct {
				VolumeMounts []mount `yaml:"volumeMounts"`
			} `yaml:"initContainers"`
		}
	}](t, "deploy/helm/gateway-sidecar.yaml")
	for name, mounts := range map[string][]mount{"Compose": compose.Services.Gateway.Volumes, "sidecar": sidecar.Spec.InitContainers[0].VolumeMounts} {
		if !slices.ContainsFunc(mounts, func(m mount) bool { return m.Target+m.MountPath == "/tmp" && !m.ReadOnly }) {
			t.Errorf("%s: the gateway has no writable /tmp", name)
		}
	}
}

func TestUnitsRestartCrashesWithoutCoreFiles(t *testing.T) {
	for _, unit := range []string{"tagma-node.service", "tagma-node@.service", "tagma-gateway.service"} {
		text, err := os.ReadFile("../../../deploy/systemd/" + unit)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range []string{"Restart=on-failure", "RestartPreventExitStatus=2", "LimitCORE=0"} {
			if !strings.Contains(string(text), "\n"+line+"\n") {
				t.Errorf("%s lacks %s", unit, line)
			}
		}
	}
}

// systemd cannot share lines between two units, so the template is a copy that must not drift.
func TestNodeTemplateIsTheNodeUnit(t *testing.T) {
	settings := func(unit string) []string {
		text, err := os.ReadFile("../../../deploy/systemd/" + unit)
		if err != nil {
			t.Fatal(err)
		}
		ownSetting := regexp.MustCompile(`^(#|Description=|Environment|BindPaths=)`)
		return slices.DeleteFunc(strings.Split(strings.ReplaceAll(string(text), "-%i", ""), "\n"), ownSetting.MatchString)
	}
	if single, template := settings("tagma-node.service"), settings("tagma-node@.service"); !slices.Equal(single, template) {
		t.Errorf("the unit has\n%q\nand the template\n%q", single, template)
	}
}

func TestPackageConfiguresNeedrestart(t *testing.T) {
	type file struct{ Src, Dst, Type string }
	release := parseYAML[struct{ Nfpms []struct{ Contents []file } }](t, ".goreleaser.yaml")
	if want := (file{"deploy/debian/needrestart.conf", "/etc/needrestart/conf.d/tagma.conf", "config"}); !slices.Contains(release.Nfpms[0].Contents, want) {
		t.Errorf("the package lacks %+v", want)
	}
}

// The manual installs the package with dpkg -i, which fails on a host that lacks a dependency.
func TestPackageInstallsOnABareHost(t *testing.T) {
	type relations struct{ Dependencies, Recommends []string }
	deb := parseYAML[struct{ Nfpms []relations }](t, ".goreleaser.yaml").Nfpms[0]
	if len(deb.Dependencies) > 0 || !slices.Contains(deb.Recommends, "ca-certificates") {
		t.Errorf("the package has the relations %+v", deb)
	}
}
