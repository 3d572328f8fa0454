//go:build deploy && linux

package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/platform"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const (
	root = "../../../.."
	page = "docs/operating/containers.md"

	// blockTimeout only catches hangs. The slowest block waits four times for the DNS cache.
	blockTimeout = 10 * time.Minute
)

// previousTag is that of the newest release's image.
var previousTag = strings.TrimPrefix(compat.NewestVersion, "v")

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// prepare puts all that the sandbox needs into its directory: the programs in tools and bin, the
// images, and the deployment files of this build and the previous release.
func prepare(t *testing.T, dir string) {
	t.Setenv("CGO_ENABLED", "0")
	check(t, os.Mkdir(dir+"/bin", 0o755))
	check(t, testenv.Build(root, dir+"/bin", "./cmd/tagma", "./internal/test/platform/kubernetes/testdata/pause"))
	testcluster.NewCLI(t, "go").Output("build", "-C", compat.NewestRelease.Source(t), "-trimpath", "-buildvcs=false", "-o", dir+"/previous/tagma", "./cmd/tagma")
	testcluster.NewCLI(t, "bash", "dir="+dir, "previous="+compat.NewestRelease.Source(t), "previousTag="+previousTag).In(root).Output("-ec", `
		tools=$(scripts/kubernetes-tools.sh) weed=$(scripts/seaweedfs.sh)
		ln -s "$tools" "$dir/tools"
		ln -s "$weed" "$dir/bin/weed"
		mkdir "$dir"/{current,images}
		cp -r deploy "$dir/current"
		cp -r "$previous/deploy" "$dir/previous"
		cp "$dir/bin/tagma" "$dir/current"
		scripts/image.sh "$dir/current/tagma" "tagma:$(sed -n 's/^appVersion: "\(.*\)"/\1/p' deploy/helm/tagma/Chart.yaml)" "$dir/images/current.tar"
		scripts/image.sh "$dir/previous/tagma" "tagma:$previousTag" "$dir/images/previous.tar"
		sed -i 's/image: your-application/image: app:1/' "$dir"/{current,previous}/deploy/helm/*.yaml

		mkdir "$dir/app"
		cp "$dir/bin/pause" "$tools/conda/bin/etcdctl" "$dir/app"
		isolated() { buildah --root "$dir/app-storage" --runroot "$dir/app-run" --storage-driver vfs "$@"; }
		isolated build --isolation chroot --iidfile "$dir/app-id" --file internal/test/platform/kubernetes/testdata/app.Containerfile "$dir/app"
		isolated push "$(cat "$dir/app-id")" "docker-archive:$dir/images/app.tar:app:1"`)
}

// startHost starts Kubernetes, and points the programs of the manual at it.
func startHost(t *testing.T, dir string) {
	paths := []string{"bin", "tools/conda/bin", "tools/debian/usr/bin", "tools/debian/usr/sbin"}
	t.Setenv("PATH", dir+"/"+strings.Join(paths, ":"+dir+"/")+":"+os.Getenv("PATH"))
	t.Setenv("KUBECONFIG", dir+"/kubeconfig")
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := exec.Command("bash", "-c", `tail -n 8 "$0"/log/* | cut -c 1-400`, dir).CombinedOutput() // only a diagnosis
			t.Logf("%s", out)
		}
	})
	if out, err := exec.Command("testdata/cluster.sh", dir).CombinedOutput(); err != nil {
		t.Fatalf("Kubernetes did not start: %v\n%s", err, out)
	}
}

// operator is somebody outside Kubernetes, who has the manual and a working directory. Its host
// cannot resolve the pods' names.
type operator struct {
	*testing.T
	manual       *platform.Manual
	sandbox, dir string
	env          []string
}

// newOperator removes all that the operator has put into Kubernetes when t ends.
func newOperator(t *testing.T, manual *platform.Manual, sandbox string) *operator {
	o := &operator{T: t, manual: manual, sandbox: sandbox, dir: t.TempDir()}
	certificates, err := filepath.Abs("testdata/certificates.sh")
	check(t, err)
	o.run(certificates)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(o.try(`kubectl get pods,pvc -o wide; kubectl get events --field-selector type=Warning | tail -n 20; tail forward*.log
				for pod in $(kubectl get pods -o name); do echo "$pod"; kubectl logs "$pod" --all-containers --ignore-errors --tail 12; done`).Text())
		}
		o.run("helm uninstall tagma --ignore-not-found; kubectl delete jobs,pods,pvc,secrets --all")
	})
	return o
}

// use gives the operator the binary and the deployment files of a build: "previous" or "current".
func (o *operator) use(build string) {
	o.run(`ln -sfn "` + o.sandbox + "/" + build + `/deploy" deploy`)
	o.env = append(o.env, "PATH="+o.sandbox+"/"+build+":"+os.Getenv("PATH"))
}

func (o *operator) timeout() testcluster.CLI {
	return testcluster.NewCLI(o.T, "timeout", o.env...).In(o.dir)
}

// bash returns the arguments with which timeout runs a script.
func bash(script string) []string {
	return []string{fmt.Sprint(blockTimeout.Seconds()), "bash", "-c", script}
}

func (o *operator) shell(script string) *exec.Cmd { return o.timeout().Command(bash(script)...) }

func (o *operator) try(script string) testcluster.Result {
	return o.timeout().Run(bash(script)...)
}

// run runs commands of the test's own, which must succeed.
func (o *operator) run(script string) string {
	o.Helper()
	return strings.TrimSpace(o.timeout().Output(bash("set -e -o pipefail\n" + script)...))
}

func (o *operator) await(script string) {
	o.Helper()
	testcluster.Await(o, func() error { return o.try(script).Err() })
}

// follow runs the block of the manual that contains a text, after replacing pairs of placeholders and values.
func (o *operator) follow(containing string, replacements ...string) string {
	o.Helper()
	block := o.manual.Block(o, page, containing)
	block.Text = strings.NewReplacer(replacements...).Replace(block.Text)
	defer func(began time.Time) { o.Logf("%s took %v", block.Where, time.Since(began).Round(time.Second)) }(time.Now())
	return o.manual.Run(o, o.shell, block)
}

func (o *operator) expect(text string, wants ...string) {
	o.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			o.Errorf("%q is missing from:\n%s", want, text)
		}
	}
}
