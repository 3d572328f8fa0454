package clients

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/platform"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// scenarios lists the pages that run one after another in the same shell and so share a
// cluster. CONTRIBUTING.md explains how code blocks are marked.
var scenarios = map[string][]string{
	"demo": {
		"README.md", "docs/start.md", // which leaves a demo with a liar running
		"docs/operating/evidence.md", "docs/guides/migrating.md", "docs/guides/tables.md", "docs/guides/verified-reads.md", "docs/guides/history.md",
	},
	"operating": {
		"docs/operating/deploy.md", "docs/operating/troubleshoot.md", "docs/operating/upgrade.md",
		"docs/operating/gateway.md", "docs/operating/access.md", "docs/operating/plan.md",
	},
	"governance": {"docs/operating/governance.md"},
	"maintain":   {"docs/operating/deploy.md", "docs/operating/monitor.md", "docs/operating/maintain.md"},
	"backup":     {"docs/operating/deploy.md", "docs/operating/backup.md", "docs/reference/backups.md"},
	"recovery":   {"docs/operating/deploy.md", "docs/operating/disaster-recovery.md"},
	"theft":      {"docs/operating/deploy.md", "docs/operating/theft.md"},
	"client":     {"docs/guides/go-client.md"},
	"dynamodb":   {"docs/guides/dynamodb.md"},
	"service":    {"docs/guides/own-state-machine.md"},
}

// prelude stops the script at the first failure and its servers at the end, offers every
// command a password on standard input, and gives etcdctl the scenario's default endpoint.
// follow runs the commands that the last block has printed, then those that they print, and so on.
const prelude = `set -e
trap 'code=$?; kill $(jobs -p) 2>/dev/null || true; wait; exit $code' EXIT
trap 'exec <<<secret' DEBUG
etcdctl() {
	[[ $1 == --endpoints ]] || set -- --endpoints 127.0.0.1:2379 "$@"
	command etcdctl --command-timeout 1m --dial-timeout 1m "$@"
}
printed() { sed -nE 's/` + platform.PrintedCommand + `/\1/p' "$OUT"; }
follow() {
	local commands=$(printed)
	[[ $commands ]] || { echo "the block has printed no command"; exit 1; }
	while [[ $commands ]]; do
		echo "== as printed: $commands"
		rm -f "$OUT"; eval "$commands" >"$OUT"; cat "$OUT"
		commands=$(printed)
	done
}
`

// TestManual runs the code blocks of the README and the manual as a reader would.
func TestManual(t *testing.T) {
	etcd := prepareManual(t)
	for name, pages := range scenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runScenario(t, pages, etcd, codeBlocks)
		})
	}
}

// prepareManual builds etcd's tools, and returns the address of the etcd from which the guides migrate.
func prepareManual(t *testing.T) string {
	etcdTool(t, "etcdctl")
	etcdTool(t, "etcdutl")
	etcd := startEtcd(t)
	_, err := open(t, etcd).Put(t.Context(), "key", "value")
	check(t, err)
	return etcd
}

// runScenario runs the blocks of some pages in one shell.
func runScenario(t *testing.T, pages []string, etcd string, blocks func(t *testing.T, page string) []platform.Block) {
	script := prelude
	for _, page := range pages {
		script += "cd \"$WORK\"\n"
		for _, b := range blocks(t, page) {
			script += shell(t, b)
		}
	}
	if strings.Contains(script, "-replace github.com/tagma-db/tagma") {
		compiledAsDependency.Do(func() { runScript(t, compileAsDependency) })
	}
	runScript(t, onLoopback(t, script, etcd))
}

// TestManualIsCovered fails for commands that no scenario runs, and for Go code that its page does not run.
func TestManualIsCovered(t *testing.T) {
	var covered []string
	for _, pages := range scenarios {
		covered = append(covered, pages...)
	}
	for _, page := range covered {
		var unused []string // Go files that no command has run yet
		for _, b := range codeBlocks(t, page) {
			if strings.HasPrefix(b.Fence, "go file") {
				unused = append(unused, b.Where)
			} else if b.Fence == "sh" && runsGo.MatchString(b.Text) {
				unused = nil
			}
		}
		for _, where := range unused {
			t.Errorf("%s: no later block of the page runs this code with go run or go test", where)
		}
	}
	check(t, fs.WalkDir(os.DirFS("../.."), "docs", func(page string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(page) != ".md" || slices.Contains(covered, page) {
			return err
		}
		for _, b := range codeBlocks(t, page) {
			if shell(t, b) != "" {
				t.Errorf("%s: add the page to a scenario, or mark the block norun", b.Where)
			}
		}
		return nil
	}))
}

var (
	runsGo      = regexp.MustCompile(`(?m)^go (run|test)\b`)
	removesNode = regexp.MustCompile(`(?m)^tagma node remove (\d+) .*--wait`)
)

func codeBlocks(t *testing.T, page string) []platform.Block {
	blocks, err := platform.CodeBlocks(os.DirFS("../.."), page)
	check(t, err)
	return blocks
}

// shell translates a block into bash, or into nothing if it is only to be read. $OUT holds
// the standard output of the last block.
func shell(t *testing.T, b platform.Block) string {
	kind, value, _ := strings.Cut(b.Fence, "=")
	quoted := "'" + strings.ReplaceAll(b.Text, "'", `'\''`) + "'"
	var code string
	switch kind {
	case "sh", "sh follow":
		code = "rm -f \"$OUT\"; {\n" + b.Text + `} >"$OUT"; cat "$OUT"`
		if kind == "sh follow" {
			code += "; follow"
		}
		if node := removesNode.FindStringSubmatch(b.Text); node != nil { // the pages say to let it exit, and then reuse its address
			code += `; while [[ $(jobs -r) == *"/node-` + node[1] + ` "* ]]; do sleep 0.1; done`
		}
	case "sh exit":
		code = "code=0; {\n" + b.Text + `} || code=$?; echo "exit code $code"; test $code = ` + value
	case "sh checkout":
		code = "(cd \"$CHECKOUT\"\n" + b.Text + ")"
	case "sh terminal":
		code = `if [[ $terminal ]]; then kill $terminal; wait $terminal; fi
			: >"$OUT.terminal"
			` + strings.TrimSpace(b.Text) + ` >"$OUT.terminal" &
			terminal=$!
			until grep -q ^ready "$OUT.terminal"; do kill -0 $terminal; sleep 0.1; done`
	case "text output":
		code = fmt.Sprintf(`tail -n %d "$OUT" | diff <(printf %%s %s) -`, strings.Count(b.Text, "\n"), quoted)
	case "go file":
		code = "printf %s " + quoted + " >" + value
	case "go from": // a test of that program compares the text
		return ""
	default:
		if kind == "go" || kind == "golang" {
			t.Fatalf("%s: Go code must be a file of a program that the page runs, as in ```go file=main.go", b.Where)
		} else if strings.Contains(kind, " ") && kind != "sh norun" && !b.NeedsPlatform() {
			t.Fatalf("%s: unknown fence %q", b.Where, b.Fence)
		}
		return ""
	}
	return "echo '== " + b.Where + "'\n" + code + "\n"
}

// onLoopback replaces the manual's hosts and ports with free loopback ports.
func onLoopback(t *testing.T, script, etcd string) string {
	addresses := []string{"a.example.org:7400", "b.example.org:7400", "c.example.org:7400", "d.example.org:7400",
		"e.example.org:7400", "f.example.org:7400", "g.example.org:7400", "127.0.0.1:9100", "127.0.0.1:2379",
		"127.0.0.1:8000", "127.0.0.1:8001", "127.0.0.1:8002"}
	base := testport.Range(t, len(addresses))
	pairs := []string{"etcd.example.org:2379", etcd, "--base-port 7400", "--base-port " + strconv.Itoa(base)}
	for i, address := range addresses {
		pairs = append(pairs, address, "127.0.0.1:"+strconv.Itoa(base+i))
	}
	script = strings.ReplaceAll(script, "go run ./cmd/tagma", "tagma") // go run needs the checkout, and passes no signal on
	script = strings.ReplaceAll(script, "tagma demo", "tagma demo --listen 127.0.0.1:2379")
	return strings.NewReplacer(pairs...).Replace(script)
}

// Go compiles Tagma again for a module that depends on it. On an empty cache, several pages would
// all do that at once, and run out of time. So the first of them does it beforehand.
var compiledAsDependency sync.Once

const compileAsDependency = `set -e; cd "$WORK"; go mod init example.org/dependent
go mod edit -require github.com/tagma-db/tagma@v0.0.0 -replace github.com/tagma-db/tagma="$CHECKOUT"
go build -mod=mod github.com/tagma-db/tagma/service/servicecli`

// runScript runs bash in an empty directory, with timeouts that suit a loaded machine. The guides'
// `go mod tidy` may download what the tests of Tagma's dependencies import.
func runScript(t *testing.T, script string) {
	checkout, err := filepath.Abs("../..")
	check(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // some pages compile programs
	defer cancel()
	work, scratch := t.TempDir(), t.TempDir()
	cmd := exec.CommandContext(ctx, "bash", "-c", script)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "TAGMA_") || strings.HasPrefix(v, "ETCDCTL_") // they could name a real cluster
	})
	cmd.Env = append(cmd.Env, "CHECKOUT="+checkout, "WORK="+work, "OUT="+filepath.Join(scratch, "out"),
		"GOFLAGS=-buildvcs=false -ldflags=-w "+os.Getenv("GOFLAGS"), "GOBIN="+scratch, "PATH="+scratch+":"+filepath.Dir(binary)+":"+os.Getenv("PATH"),
		"GONOSUMDB=*", "TAGMA_TIMEOUT=30s")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = time.Minute
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	check(t, err)
}
