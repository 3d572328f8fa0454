//go:build deploy

package deploycheck

import (
	"debug/elf"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/release"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

const module = "github.com/tagma-db/tagma"

// cloneHead returns a repository without tags whose HEAD is the checkout's last commit.
func cloneHead(t *testing.T) (dir, commit string) {
	dir = t.TempDir()
	run(t, "git", "clone", "--quiet", "--no-tags", "--single-branch", root, dir)
	run(t, "git", "-C", dir, "checkout", "--quiet", "-B", "main")
	return dir, run(t, "git", "-C", dir, "rev-parse", "HEAD")
}

// checkDemo runs the demo of an installed binary in an empty directory.
func checkDemo(t *testing.T, tagma string) {
	t.Chdir(t.TempDir())
	demo := testcluster.NewCLI(t, tagma).Demo("tagma-demo")
	run(t, tagma, "put", "greeting", "hello", "--timeout=1m")
	if got := run(t, tagma, "get", "greeting", "--print-value-only", "--timeout=1m"); got != "hello" {
		t.Errorf("read %q, want hello", got)
	}
	console := testcluster.OpenConsole(t, demo.Console)
	for path, want := range map[string]string{"/": "Tagma console", "/main.js": "render", "/api/keys": "greeting"} {
		testcluster.Await(t, func() error {
			response, err := console.Get(path)
			check(t, err)
			body, err := io.ReadAll(response.Body)
			if check(t, errors.Join(err, response.Body.Close())); !strings.Contains(string(body), want) {
				return fmt.Errorf("the console's %s lacks %q: %s", path, want, body)
			}
			return nil
		})
	}
}

func checkVersion(t *testing.T, tagma, version, commit string) {
	var got struct{ Version, Commit string }
	check(t, json.Unmarshal([]byte(run(t, tagma, "version", "-w", "json")), &got))
	if got.Version != version || got.Commit != commit {
		t.Errorf("%s reports %+v, want %s and %s", tagma, got, version, commit)
	}
}

// checkImage requires an archive in Docker's format with the release's tag, and the given binary in a layer.
func checkImage(t *testing.T, archive, version, tagma string) {
	dir := t.TempDir()
	run(t, "tar", "-xf", archive, "-C", dir)
	var manifest []struct{ RepoTags, Layers []string }
	check(t, json.Unmarshal([]byte(read(t, dir+"/manifest.json")), &manifest))
	if len(manifest) != 1 || !strings.HasSuffix(strings.Join(manifest[0].RepoTags, " "), "tagma:"+version) {
		t.Fatalf("the image's manifest is %+v", manifest)
	}
	files := t.TempDir()
	for _, layer := range manifest[0].Layers {
		run(t, "tar", "-xf", dir+"/"+layer, "-C", files)
	}
	run(t, "cmp", tagma, run(t, "find", files, "-type", "f", "-name", "tagma"))
}

func TestReleasePackages(t *testing.T) {
	version := strings.TrimPrefix(release.Version, "v")
	source, commit := cloneHead(t)
	t.Chdir(source)
	run(t, "make", "release", "ARCHES="+runtime.GOARCH)
	name, unpacked := fmt.Sprintf("tagma_%s_linux_%s", version, runtime.GOARCH), t.TempDir()
	files := []string{"tagma-" + version + ".tgz", name + ".deb", name + ".image.tar", name + ".tar.gz"}
	checked := run(t, "sh", "-c", "cd dist && sha256sum --check checksums.txt | LC_ALL=C sort")
	if want := strings.Join(files, ": OK\n") + ": OK"; checked != want {
		t.Errorf("the checksums give\n%s\nwant\n%s", checked, want)
	}
	if chart := run(t, "tar", "-xOf", "dist/"+files[0], "tagma/Chart.yaml"); !strings.Contains(chart, "appVersion: "+version) {
		t.Errorf("the chart does not name the release:\n%s", chart)
	}

	run(t, "tar", "-xf", "dist/"+name+".tar.gz", "--strip-components=1", "-C", unpacked)
	checkVersion(t, unpacked+"/tagma", release.Version, commit)
	checkImage(t, "dist/"+name+".image.tar", version, unpacked+"/tagma")
	t.Run("archive", func(t *testing.T) { checkDemo(t, unpacked+"/tagma") })
	run(t, "grep", "-qF", "## v0.", unpacked+"/CHANGELOG.md")
	run(t, "gzip", "--test", unpacked+"/man/man1/tagma.1.gz")
	run(t, "bash", "-n", unpacked+"/completions/tagma.bash")
	binary, err := elf.Open(unpacked + "/tagma")
	check(t, err)
	if binary.Section(".interp") != nil {
		t.Error("the binary is dynamically linked")
	}
	check(t, binary.Close())

	checkDebianPackage(t, "dist/"+name+".deb", commit)
}

// TestReleaseMakePackage builds the package as the page on deployment says.
func TestReleaseMakePackage(t *testing.T) {
	source, commit := cloneHead(t)
	t.Chdir(source)
	check(t, os.Mkdir("dist", 0o755))
	check(t, os.WriteFile("dist/tagma_0.8.0_linux_amd64.deb", nil, 0o644)) // the page's tagma_* would match it too
	if exec.CommandContext(t.Context(), "make", "package", "ARCHES=unknown").Run() == nil || run(t, "ls", "dist") == "" {
		t.Error("a build for an unknown architecture has succeeded, or has deleted the old package")
	}
	run(t, "make", "package", "ARCHES="+runtime.GOARCH)
	name := fmt.Sprintf("tagma_%s_linux_%s", strings.TrimPrefix(release.Version, "v"), runtime.GOARCH)
	if got, want := run(t, "ls", "dist"), name+".deb\n"+name+".tar.gz"; got != want {
		t.Errorf("dist has\n%s\nwant\n%s", got, want)
	}
	checkDebianPackage(t, "dist/"+name+".deb", commit)
}

// checkDebianPackage installs a package in an empty root directory, and purges it.
func checkDebianPackage(t *testing.T, deb, commit string) {
	run(t, "lintian", "--fail-on=error,warning", deb)
	if relations := run(t, "dpkg-deb", "--field", deb, "Depends", "Recommends"); relations != "Recommends: ca-certificates" {
		t.Errorf("the package has the relations %q", relations)
	}
	system := t.TempDir()
	check(t, os.MkdirAll(system+"/var/lib/dpkg/updates", 0o755))
	dpkg := []string{"--root", system, "--log", system + "/dpkg.log", "--force-not-root,script-chrootless,bad-path,depends"}
	run(t, "dpkg", append(dpkg, "--install", deb)...)
	t.Chdir(system)
	for _, file := range []string{"etc/passwd", "etc/tagma/node.yaml", "etc/tagma/gateway.yaml", "etc/needrestart/conf.d/tagma.conf", "etc/logrotate.d/tagma", "usr/share/doc/tagma/CHANGELOG.md", "usr/share/bash-completion/completions/tagma",
		"usr/share/zsh/vendor-completions/_tagma", "usr/share/fish/vendor_completions.d/tagma.fish"} {
		if !strings.Contains(read(t, file), "tagma") {
			t.Errorf("%s does not mention tagma", file)
		}
	}
	checkVersion(t, system+"/usr/bin/tagma", release.Version, commit)
	checkDemo(t, system+"/usr/bin/tagma")
	kept := []string{"var/lib/tagma/node/key.pem", "var/lib/tagma-gateway/client/key.pem", "var/lib/tagma-backup/series/file", "var/log/tagma/audit.log", "etc/tagma/backup.env"}
	for _, file := range kept {
		write(t, system+"/"+file, "kept", 0o600)
	}
	if out := run(t, "dpkg", append(dpkg, "--purge", "tagma")...); !strings.Contains(out, "are kept in /var/lib/tagma") {
		t.Errorf("a purge does not say what it keeps: %s", out)
	}
	for _, file := range kept {
		if read(t, system+"/"+file) != "kept" {
			t.Errorf("a purge has changed %s", file)
		}
	}
}

// TestReleaseNeedrestart evaluates the file as needrestart does: as Perl that adds to its patterns.
func TestReleaseNeedrestart(t *testing.T) {
	const script = `my %nrconf = (override_rc => {qr(^dbus) => 0}); eval do { local $/; <STDIN> }; die $@ if $@;
for my $unit (@ARGV) { print "$unit " if grep { $unit =~ /$_/ && !$nrconf{override_rc}{$_} } keys %{$nrconf{override_rc}} }`
	cmd := exec.Command("perl", "-e", script, "dbus.service", "ssh.service", "tagma-gateway.service", "tagma-node.service", "tagma-node@7410.service")
	cmd.Stdin = strings.NewReader(read(t, root+"/deploy/debian/needrestart.conf"))
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "dbus.service tagma-gateway.service tagma-node.service tagma-node@7410.service " {
		t.Errorf("left running: %s (%v)", out, err)
	}
}

func TestReleaseGoInstall(t *testing.T) {
	source, commit := cloneHead(t)
	bin := t.TempDir()
	t.Chdir(bin)
	// A private module cache keeps this commit out of the user's, which serves the dependencies.
	for name, value := range map[string]string{
		"GOPROXY":    "file://" + run(t, "go", "env", "GOMODCACHE") + "/cache/download," + run(t, "go", "env", "GOPROXY"),
		"GOMODCACHE": t.TempDir(), "GOPRIVATE": module, "GONOPROXY": module, "GOSUMDB": "off", "GOBIN": bin, "GOFLAGS": "-modcacherw -trimpath", "CGO_ENABLED": "0",
		"GIT_ALLOW_PROTOCOL": "file", "GIT_CONFIG_COUNT": "1",
		"GIT_CONFIG_KEY_0": "url.file://" + source + ".insteadOf", "GIT_CONFIG_VALUE_0": "https://" + module,
	} {
		t.Setenv(name, value)
	}
	run(t, "go", "install", module+"/cmd/tagma@main")
	checkVersion(t, bin+"/tagma", release.Version, commit[:12])
	checkDemo(t, bin+"/tagma")
}
