package dynamo_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

// A script's command is an operation, and each line of its input is a request in a short form: single quotes stand
// for double ones, and <<N:TEXT>> for N copies of TEXT, in which % is the copy's number. Each line of the output is an answer.
var (
	repetition = regexp.MustCompile(`<<(\d+):(.*?)>>`)
	varying    = regexp.MustCompile(`"(TableId|CreationDateTime)":[^,]*`)
)

func expand(line string) string {
	line = repetition.ReplaceAllStringFunc(line, func(match string) string {
		parts := repetition.FindStringSubmatch(match)
		count, _ := strconv.Atoi(parts[1])
		var b strings.Builder
		for i := range count {
			b.WriteString(strings.ReplaceAll(parts[2], "%", strconv.Itoa(i)))
		}
		return strings.TrimSuffix(b.String(), ",")
	})
	return strings.ReplaceAll(line, "'", `"`)
}

// show writes an answer with its fields in order, and without what differs between runs.
func show(t *testing.T, a answer) string {
	if a.Code != "" && !strings.Contains(string(a.Raw), `"Item"`) {
		return fmt.Sprintf("%s: %.400s\n", a.Code, a.Message)
	}
	var decoded any
	if err := json.Unmarshal(a.Raw, &decoded); err != nil {
		t.Fatal(err)
	}
	sorted, _ := json.Marshal(decoded)
	return strings.ReplaceAll(varying.ReplaceAllString(string(sorted), `"$1":...`), `"`, "'") + "\n"
}

func TestScripts(t *testing.T) {
	t.Parallel()
	cluster := startCluster(t, nil)
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		g := newWorld(t, cluster).gateway()
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) (output string) {
			for line := range strings.Lines(d.Input) {
				output += show(t, g.try(d.Cmd, "%s", expand(line)))
			}
			return output
		})
	})
}

// FuzzRequest sends any body to any operation, beside the tables that the script of items creates.
func FuzzRequest(f *testing.F) {
	g := newWorld(f, startCluster(f, nil)).gateway()
	paths, err := filepath.Glob("testdata/scripts/*")
	g.must(err)
	for _, path := range paths {
		script, err := os.ReadFile(path)
		g.must(err)
		for _, command := range regexp.MustCompile(`(?m)^(\w+)\n(\{.*)$`).FindAllStringSubmatch(string(script), -1) {
			if command[1] == "CreateTable" {
				g.try(command[1], "%s", expand(command[2]))
			}
			if command[1] != "DeleteTable" && !repetition.MatchString(command[2]) {
				f.Add(command[1], expand(command[2]))
			}
		}
	}
	f.Fuzz(func(t *testing.T, operation, body string) {
		fuzzed := &gateway{world: &world{TB: t}, handler: g.handler, credentials: g.credentials}
		limit := allocs.Limit{PerByte: 1 << 10, Fixed: 16 << 20} // the four nodes run in this process too
		allocs.Check(t, len(body), limit, func() {
			if a := fuzzed.send(fuzzed.request(operation, body, time.Now())); a.Status != http.StatusOK && a.Status != http.StatusBadRequest {
				t.Errorf("status %d: %s", a.Status, a.Raw)
			}
		})
	})
}
