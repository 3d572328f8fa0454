//go:build deploy

package deploycheck

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// podSpec is the part of Kubernetes' PodSpec that a localPod implements.
type podSpec struct {
	SecurityContext            struct{ RunAsUser, FSGroup uint32 }
	InitContainers, Containers []container
	Volumes                    []volume
}

type container struct {
	Args          []string
	RestartPolicy string // Always for a sidecar
	Env           []struct {
		Name      string
		ValueFrom struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts                                []struct{ Name, MountPath, SubPath, SubPathExpr string }
	StartupProbe, LivenessProbe, ReadinessProbe *probe
}

type probe struct{ HTTPGet struct{ Path, Port string } }

type volume struct {
	Name      string
	EmptyDir  *struct{}
	ConfigMap struct{ Name string }
	Secret    struct {
		SecretName  string
		DefaultMode os.FileMode
	}
	Projected struct {
		DefaultMode os.FileMode
		Sources     []struct {
			Secret struct {
				Name  string
				Items []struct{ Key, Path string }
			}
		}
	}
}

// localPod runs a pod's init containers and its first lasting container as local processes, with its volumes under dir.
// If the test runs as root, the process has the pod's user, so that file modes apply.
type localPod struct {
	*testcluster.Process
	binary, name, ip, dir string
}

// mount writes the pod's Secrets and ConfigMaps to read-only directories.
func (p *localPod) mount(t *testing.T, spec podSpec) {
	secrets := map[string]map[string][]byte{}
	for _, s := range object[struct{ Items []secret }](t, "secrets").Items {
		secrets[s.Metadata.Name] = s.Data
	}
	for _, v := range spec.Volumes {
		dir := filepath.Join(p.dir, v.Name)
		if check(t, os.RemoveAll(dir)); v.EmptyDir != nil {
			continue
		}
		check(t, os.Mkdir(dir, 0o755))
		if v.ConfigMap.Name != "" {
			for name, text := range object[struct{ Data map[string]string }](t, "configmap/"+v.ConfigMap.Name).Data {
				write(t, filepath.Join(dir, name), text, 0o444)
			}
		}
		for name, raw := range secrets[v.Secret.SecretName] {
			write(t, filepath.Join(dir, name), string(raw), v.Secret.DefaultMode)
		}
		for _, source := range v.Projected.Sources {
			for _, item := range source.Secret.Items {
				if raw, ok := secrets[source.Secret.Name][item.Key]; ok {
					write(t, filepath.Join(dir, item.Path), string(raw), v.Projected.DefaultMode)
				}
			}
		}
		run(t, "chmod", "-R", "a-w", dir)
	}
}

type secret struct {
	Metadata struct{ Name string }
	Data     map[string][]byte
}

func (p *localPod) unmount(t *testing.T) { run(t, "chmod", "-R", "u+w", p.dir) }

// setup returns the init containers that run to completion.
func (s podSpec) setup() []container {
	return slices.DeleteFunc(slices.Clone(s.InitContainers), func(c container) bool { return c.RestartPolicy != "" })
}

func (s podSpec) first() container {
	return slices.Concat(s.InitContainers, s.Containers)[len(s.setup())]
}

// initialize refreshes the volumes and runs the init containers, as a kubelet does until they succeed.
func (p *localPod) initialize(t *testing.T, spec podSpec) error {
	p.unmount(t)
	p.mount(t, spec)
	t.Cleanup(func() { p.unmount(t) })
	for _, c := range spec.setup() {
		if out, err := p.command(t, spec, c).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
	}
	return nil
}

func (p *localPod) start(t *testing.T, spec podSpec) {
	check(t, p.initialize(t, spec))
	p.Process = testcluster.Background(t, p.command(t, spec, spec.first()))
}

func (p *localPod) command(t *testing.T, spec podSpec, c container) *exec.Cmd {
	fields := map[string]string{"metadata.name": p.name, "status.podIP": p.ip}
	var replace []string
	for _, e := range c.Env {
		replace = append(replace, "$("+e.Name+")", fields[e.ValueFrom.FieldRef.FieldPath])
	}
	for _, m := range c.VolumeMounts {
		dir := filepath.Join(p.dir, m.Name)
		if os.Mkdir(dir, 0o700) == nil { // a new persistent volume
			check(t, os.Chmod(dir, 0o770|fs.ModeSetgid))
		}
		if m.SubPath+m.SubPathExpr != "" {
			t.Fatalf("a kubelet never updates the subPath mount %s", m.MountPath)
		}
		replace = append(replace, m.MountPath, dir)
	}
	cmd := exec.Command(p.binary)
	for _, arg := range c.Args {
		cmd.Args = append(cmd.Args, strings.NewReplacer(replace...).Replace(arg))
	}
	if ids := spec.SecurityContext; os.Geteuid() == 0 {
		run(t, "chgrp", "-R", fmt.Sprint(ids.FSGroup), p.dir)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: ids.RunAsUser, Gid: ids.FSGroup}}
	}
	cmd.Dir = p.dir
	return cmd
}

// awaitProbes waits until all probes pass, and checks that the log is JSON.
func (p *localPod) awaitProbes(t *testing.T, spec podSpec) {
	c, ports := spec.first(), map[string]int{}
	for _, port := range c.Ports {
		ports[port.Name] = port.ContainerPort
	}
	for _, probe := range []*probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		if probe != nil {
			url := fmt.Sprintf("http://%s:%d%s", p.ip, ports[probe.HTTPGet.Port], probe.HTTPGet.Path)
			testcluster.Await(t, func() error { _, err := get(url); return err })
		}
	}
	for line := range strings.Lines(p.Stdout.String() + p.Log()) {
		if strings.HasSuffix(line, "\n") && !json.Valid([]byte(line)) {
			t.Errorf("%s logged a line that is not JSON: %s", p.name, line)
		}
	}
}
