package deploycheck

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/tagma-db/tagma/internal/test/reference"
)

const (
	alertsPage  = "docs/operating/alerts.md"
	alertsRules = "deploy/prometheus/alerts.yml"
)

const alertsOpening = `# Alerts

This page is for an operator who has received one of the alerts of [alerts.yml](../../` + alertsRules + `). It has the same steps as the alert's description. [Monitor a cluster](monitor.md#prometheus-and-grafana) explains the setup.

Whatever the alert, begin with ` + "`tagma status`" + `, and give it your client directory with ` + "`--dir`" + `. Metrics are each node's own claim, whereas that command compares the nodes' answers.
`

// alertRule is a rule of Prometheus. A recording rule has no Alert.
type alertRule struct {
	Alert, For  string
	Labels      struct{ Severity string }
	Annotations struct {
		Summary, Description string
		RunbookURL           string `yaml:"runbook_url"`
	}
}

var (
	labelTemplate = regexp.MustCompile(`\{\{[^}]*\$labels\.(\w+)[^}]*\}\}`)
	manualPath    = regexp.MustCompile(`docs/([a-z/-]+\.md(?:#[a-z0-9-]+)?)`)
)

// section renders a rule. A label's name stands for its value, and a path in the manual becomes a link.
func (r alertRule) section() string {
	summary := strings.ReplaceAll(labelTemplate.ReplaceAllString(r.Annotations.Summary, "*$1*"), "{{ $value }}", "*N*")
	steps := manualPath.ReplaceAllStringFunc(r.Annotations.Description, func(page string) string {
		target, inOperating := strings.CutPrefix(page, "docs/operating/")
		if !inOperating {
			target = "../" + strings.TrimPrefix(page, "docs/")
		}
		return fmt.Sprintf("[%s](%s)", path.Base(page), target)
	})
	when := "at once"
	if r.For != "" {
		when = "after " + strings.NewReplacer("m", " min", "h", " h").Replace(r.For)
	}
	return fmt.Sprintf("\n## %s\n\n**%s** This alert has the severity `%s`, and fires %s.\n\n%s\n", r.Alert, summary, r.Labels.Severity, when, steps)
}

// TestReferenceAlerts generates the page to which the alerts link, also those of earlier releases.
func TestReferenceAlerts(t *testing.T) {
	raw, err := os.ReadFile("../../../" + alertsRules)
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Groups []struct{ Rules []alertRule } }
	if err := yaml.Unmarshal(raw, &file); err != nil {
		t.Fatal(err)
	}
	var page strings.Builder
	page.WriteString(alertsOpening)
	for _, group := range file.Groups {
		for _, r := range group.Rules {
			if r.Alert == "" {
				continue
			}
			if r.Annotations.Description == "" || !strings.HasSuffix(r.Annotations.RunbookURL, alertsPage+"#"+strings.ToLower(r.Alert)) {
				t.Errorf("%s needs a description that says what to do, and a link to its own section", r.Alert)
			}
			page.WriteString(r.section())
		}
	}
	reference.Check(t, alertsPage, alertsRules, page.String())
}
