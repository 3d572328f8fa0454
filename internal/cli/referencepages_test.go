package cli

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/reference"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/internal/transport"
)

func checkPage[Data any](t *testing.T, name, source string, data Data) {
	t.Helper()
	reference.Check(t, "docs/reference/"+name+".md", source+", and internal/test/reference/pages/"+name+".tmpl", reference.Render(t, name, data))
}

func TestReferenceEtcdFlags(t *testing.T) {
	type row struct{ Flags, Instead string }
	page := struct {
		Same    []string
		Aliases map[string]string
		Others  []row
	}{Same: gatewayOnlyEtcdFlags, Aliases: etcdAliases}
	for _, advice := range otherEtcdFlags {
		page.Others = append(page.Others, row{"`--" + strings.ReplaceAll(advice.flags, " ", "`, `--") + "`", advice.instead})
	}
	checkPage(t, "etcd-flags", "internal/cli/etcdflags_table.go", page)
}

func TestReferenceStatus(t *testing.T) {
	texts := map[string][]string{}
	for _, g := range []health.Group{
		{State: health.GroupHealthy, Healthy: true},
		{State: health.GroupHealthy, Healthy: true, LimitsClients: true},
		{State: health.GroupDegraded},
		{State: health.GroupStalled},
		{State: health.GroupDiverged},
		{State: health.GroupNoQuorum},
		{State: health.GroupNoQuorum, Unconfirmed: true},
		{State: health.GroupUnknown},
		{State: health.GroupUnknown, Replicas: []health.Replica{{Cause: health.KeyRefused}}},
		{State: health.GroupEmpty},
	} {
		texts[g.State] = append(texts[g.State], groupState(g))
	}
	checkPage(t, "status", "the constants and structs of internal/tool/health", struct{ StateTexts map[string][]string }{texts})
}

type settingRow struct {
	directory.Setting
	Range string
}

// settingRows takes the range of each setting from the error with which config set refuses other values.
func settingRows(t *testing.T) (rows []settingRow) {
	set, numbers := new(app).configSetCmd(), regexp.MustCompile(`from (\S+) to (\S+),`)
	for _, s := range defaultSettings() {
		row, err := settingRow{s, "Any name"}, set.Args(set, []string{s.Name, "name"})
		switch {
		case err == nil:
		case strings.Contains(err.Error(), "on or off"):
			row.Range = "`on`, `off`"
		case strings.Contains(err.Error(), "only be set to off"):
			row.Range = "`off`"
		case numbers.MatchString(err.Error()):
			limits := numbers.FindStringSubmatch(err.Error())
			row.Range = "`" + limits[1] + "` to `" + limits[2] + "`"
			if limits[1] != "0" && set.Args(set, []string{s.Name, "0"}) == nil {
				row.Range += ", or `0`"
			}
		default:
			t.Errorf("the error for %s gives no range: %v", s.Name, err)
		}
		rows = append(rows, row)
	}
	return rows
}

func TestReferenceConfiguration(t *testing.T) {
	type budget struct{ Memory, Shared, Ceiling int64 }
	page := struct {
		Settings                []settingRow
		Parameters, InputLimits []setting
		Budgets                 []budget
	}{Settings: settingRows(t)}
	for _, s := range settings(client.DefaultGenesisParams()) {
		switch {
		case s.Genesis:
			page.Parameters = append(page.Parameters, s)
		case slices.Contains([]string{"load_record", "txn_input", "password", "certificate_file", "evidence_file", "replay_file"}, s.Name):
			page.InputLimits = append(page.InputLimits, s)
		}
	}
	for _, b := range []memory.Budget{memory.Default, memory.Min} {
		page.Budgets = append(page.Budgets, budget{int64(b), b.Connections() / transport.LinkBytes, int64(b) / transport.LinkBytes})
	}
	checkPage(t, "configuration-and-limits", "the product's constants, its settings and the table of `tagma config explain`", page)
}
