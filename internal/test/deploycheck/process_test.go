//go:build deploy

package deploycheck

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

const root = "../../.."

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	raw, err := os.ReadFile(path)
	check(t, err)
	return string(raw)
}

func write(t *testing.T, path, text string, mode os.FileMode) string {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(t, os.WriteFile(path, []byte(text), mode))
	return path
}

// sharedDir is a temporary directory that processes of another user can enter.
func sharedDir(t *testing.T) string {
	dir := t.TempDir()
	check(t, os.Chmod(filepath.Dir(dir), 0o755))
	return dir
}

func buildTagma(t *testing.T) string {
	binary := filepath.Join(sharedDir(t), "tagma")
	run(t, "go", "build", "-o", binary, root+"/cmd/tagma")
	return binary
}

// try runs a program and returns its standard output.
func try(program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := try(program, args...)
	check(t, err)
	return out
}

func eventually(t *testing.T, condition func() error) {
	t.Helper()
	deadline := time.After(2 * time.Minute)
	for err := condition(); err != nil; err = condition() {
		select {
		case <-time.After(500 * time.Millisecond):
		case <-deadline:
			t.Fatal(err)
		}
	}
}

func awaitSuccess(t *testing.T, program string, args ...string) {
	t.Helper()
	eventually(t, func() error { _, err := try(program, args...); return err })
}

func get(url string) ([]byte, error) {
	client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(url)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, response.Status, body)
	}
	return body, errors.Join(err, response.Body.Close())
}

// process is a server that runs until it is stopped or the test ends.
type process struct {
	cmd  *exec.Cmd
	log  string // path of its output
	once sync.Once
}

func start(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{cmd: cmd, log: filepath.Join(t.TempDir(), "log")}
	log, err := os.Create(p.log)
	check(t, err)
	cmd.Stdout, cmd.Stderr = log, log
	check(t, errors.Join(cmd.Start(), log.Close()))
	t.Cleanup(func() {
		if p.stop(syscall.SIGTERM); t.Failed() {
			text := read(t, p.log)
			t.Logf("%s:\n%s", cmd, text[max(0, len(text)-1500):])
		}
	})
	return p
}

func (p *process) stop(signal syscall.Signal) {
	p.once.Do(func() {
		_ = p.cmd.Process.Signal(signal) // it may have exited
		_ = p.cmd.Wait()                 // reports the signal
	})
}
