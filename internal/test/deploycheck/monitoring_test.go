//go:build deploy

package deploycheck

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

const rulesDir = root + "/deploy/prometheus/"

func TestMonitoringRules(t *testing.T) {
	run(t, "promtool", "check", "config", rulesDir+"prometheus.yml")
	run(t, "promtool", "test", "rules", rulesDir+"alerts_test.yml")
	rules, tests, manual := read(t, rulesDir+"alerts.yml"), read(t, rulesDir+"alerts_test.yml"), read(t, root+"/docs/operating/alerts.md")
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(rules, -1) {
		if name := m[1]; !strings.Contains(tests, name) || !strings.Contains(manual, "## "+name+"\n") || !strings.Contains(rules, "alerts.md#"+strings.ToLower(name)+"\n") {
			t.Errorf("%s needs a test, a section in the manual and a link to it", name)
		}
	}
}

func dashboardQueries(t *testing.T) (queries []string) {
	var dashboard struct {
		Panels     []struct{ Targets []struct{ Expr string } }
		Templating struct {
			List []struct{ Type, Query string }
		}
	}
	text := strings.NewReplacer("$job", "tagma", "$group", ".*", "$__rate_interval", "1m").Replace(read(t, root+"/deploy/grafana/dashboard.json"))
	check(t, json.Unmarshal([]byte(text), &dashboard))
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, target.Expr)
		}
	}
	if len(queries) == 0 {
		t.Fatal("the dashboard has no queries")
	}
	for _, variable := range dashboard.Templating.List {
		if variable.Type == "query" {
			queries = append(queries, regexp.MustCompile(`label_values\((.*), (\w+)\)`).ReplaceAllString(variable.Query, "count by ($2) ($1)"))
		}
	}
	return queries
}

// awaitData waits until each query returns a number; NaN does not count.
func awaitData(t *testing.T, prometheus string, queries ...string) {
	t.Helper()
	for _, query := range queries {
		testcluster.Await(t, func() error { return hasData(prometheus, query) })
	}
}

func hasData(prometheus, query string) error {
	body, err := get("http://" + prometheus + "/api/v1/query?query=" + url.QueryEscape("("+query+") > -Inf"))
	if err == nil && !strings.Contains(string(body), `"value":`) {
		err = fmt.Errorf("no data for %s: %s", query, body)
	}
	return err
}

func TestMonitoringLiveCluster(t *testing.T) {
	tagma, dir, prometheus := buildTagma(t), t.TempDir(), testport.Address(t)
	t.Setenv("TAGMA_DIR", dir+"/cluster")
	cli := testcluster.NewCLI(t, tagma)
	cluster := cli.Init(dir+"/cluster", 4, "--demo")
	config := strings.ReplaceAll(read(t, rulesDir+"prometheus.yml"), "15s", "1s")
	serve := func(target, file string, args ...string) *testcluster.Process {
		address := testport.Address(t)
		config = strings.Replace(config, target, address, 1)
		return cli.Start(append(args, "--metrics", address, "--config", root+"/deploy/systemd/"+file)...)
	}
	var nodes []*testcluster.Process
	for id, behaviour := range []string{"", "", "lie", ""} {
		name := "node-" + strconv.Itoa(id)
		nodes = append(nodes, serve(name+":7401", "node.yaml", "start", cluster.NodeDir(id), "--byzantine="+behaviour))
	}
	serve("gateway:2381", "gateway.yaml", "gateway", "--listen=127.0.0.1:0")
	rules := read(t, rulesDir+"alerts.yml")
	write(t, dir+"/alerts.yml", rules, 0o600)
	testcluster.Background(t, exec.Command("prometheus", "--config.file", write(t, dir+"/prometheus.yml", config, 0o600),
		"--storage.tsdb.path", dir+"/tsdb", "--web.listen-address", prometheus))
	awaitData(t, prometheus, "sum(up) == 5", "sum(tagma_ready) >= 3")
	for range 5 {
		run(t, tagma, "put", "key", "value", "--timeout=1m")
	}
	queries := dashboardQueries(t)
	awaitData(t, prometheus, queries...)
	t.Logf("%d dashboard queries returned data", len(queries))
	names := regexp.MustCompile(`tagma[_:]\w+`).FindAllString(rules, -1)
	awaitData(t, prometheus, slices.DeleteFunc(names, func(name string) bool { return name == "tagma_role" })...) // a label

	var written time.Time
	testcluster.Await(t, func() error {
		// A liar that is late for a checkpoint never signs it. Each write, with a pause after it, causes another.
		if time.Since(written) > 3*time.Second {
			run(t, tagma, "put", "key", "value", "--timeout=1m")
			written = time.Now()
		}
		return hasData(prometheus, `ALERTS{alertname="TagmaReplicaLying",peer="2"}`)
	})
	nodes[2].Kill()
	awaitData(t, prometheus, `ALERTS{alertname="TagmaNodeDown"}`, `ALERTS{alertname="TagmaPeerUnreachable",peer="2"}`, `absent(ALERTS{alertname="TagmaQuorumLost"})`)
	nodes[3].Kill()
	awaitData(t, prometheus, `ALERTS{alertname="TagmaQuorumLost"}`)
}
