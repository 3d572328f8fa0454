package recovercmd

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/tool/health"
)

// shownNames bounds the names of each kind in a group's text. The JSON output has all.
const shownNames = 12

var lossText = map[string]string{
	lossNone:   "nothing: enough logs survive to hold every acknowledged write",
	lossRecent: "THE LAST ACKNOWLEDGED WRITES: too few logs survive to rule that out",
	lossAll:    "ALL ITS DATA: no member survives; `tagma recover group --backup` can bring it back",
}

// rootLossText is lossText for a new cluster, whose survivors may be on other hosts.
var rootLossText = map[string]string{
	lossNone:   "nothing, if the surviving logs are intact",
	lossRecent: lossText[lossRecent],
	lossAll:    "ALL ITS DATA, unless a member's directory is left elsewhere; otherwise use `tagma restore` with a backup",
}

func row(name, text string) string { return fmt.Sprintf("  %-9s %s\n", name, text) }

// rows says what a group has lost, and what it can lose.
func (g groupPlan) rows(losses map[string]string) string {
	text := row("missing", nodeList(g.Missing)) + row("holds", describeHoldings(g.Holds)) + row("can lose", losses[g.Loss])
	if len(g.Convicted) > 0 {
		text += row("", "convicted of lying, so that only signed data counts: "+nodeList(g.Convicted))
	}
	if g.PartialTransactions {
		text += row("", health.HalfTransactions)
	}
	if g.Access != "" {
		text += row("", g.Access)
	}
	return text
}

// text describes every group of the plan.
func (p *plan) text() string {
	var b strings.Builder
	for _, g := range p.groups {
		state := "has lost its quorum"
		if g.UnderWay {
			state = "is being rebuilt"
		} else if len(g.Missing) == 0 {
			state = "is condemned"
		}
		fmt.Fprintf(&b, "group %d %s (%s, %.1f%% of the hash space)\n", g.Group, state, nodeList(g.Nodes), 100*g.Share)
		b.WriteString(g.rows(lossText) + row("plan", fmt.Sprintf("rebuild it on %s, with data from %s", nodeList(g.Members), nodeList(g.Survivors))))
	}
	return strings.TrimSuffix(b.String(), "\n")
}

func describeHoldings(h health.Holdings) string {
	var parts []string
	for i, names := range [][]string{h.Keyspaces, h.Tables} {
		var shown []string
		for _, name := range names[:min(len(names), shownNames)] {
			shown = append(shown, strconv.Quote(name))
		}
		if len(names) > shownNames {
			shown = append(shown, fmt.Sprintf("and %d more", len(names)-shownNames))
		}
		if shown != nil {
			parts = append(parts, []string{"keyspaces ", "parts of tables "}[i]+strings.Join(shown, ", "))
		}
	}
	if h.Unnamed > 0 {
		parts = append(parts, fmt.Sprintf("%d keyspaces without a stored name", h.Unnamed))
	}
	switch {
	case !h.Known && parts == nil:
		return "unknown: no running replica can list its keyspaces"
	case !h.Known:
		parts = append(parts, "and perhaps more")
	case parts == nil:
		return "no data"
	}
	return strings.Join(parts, "; ")
}

func commas(ids []int) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ",")
}

func nodeList(ids []int) string {
	switch len(ids) {
	case 0:
		return "no node"
	case 1:
		return "node " + commas(ids)
	}
	return "nodes " + commas(ids)
}
