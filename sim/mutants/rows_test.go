package mutants

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"
)

// mutant is one planted bug. The format of checks/ is in doc.go.
type mutant struct {
	where, name string // an unnamed row gets its name when it is located
	rows        []row
	catcher     catcher
	campaigns   []catcher // of real nodes, in place of catcher; each gets a verdict of its own
	campaign    string    // the name of the one that is the catcher
	exempt      string    // why it is not run

	changes []change // the rows, located in the source
}

func (m mutant) String() string {
	if m.campaign != "" {
		return fmt.Sprintf("%s: %s (%s)", m.where, m.name, m.campaign)
	}
	return m.where + ": " + m.name
}

// id is the value of the switch. It omits the row's line, so that Go's build cache survives new rows.
func (m mutant) id() string { return shortHash(fmt.Sprint(m.name, m.rows, m.changes[0].start)) }

func shortHash(text string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(text))) }

// row describes a change to the source.
type row struct {
	file, function   string
	verb, text, with string
	occurrence       int  // from 1; 0: the text occurs once
	each             bool // the row stands for each operand of the text
	exact            bool // the white space of the text counts
}

// catcher says what must fail with a mutant, and how.
type catcher struct {
	pkg, tests string
	env        string // assignments, separated by spaces
	command    string // the arguments of tagma-live, in place of tests

	seedVariable string // takes each seed in turn; empty: the tests run once
	skippedSeeds int    // the first seed is the one after these
	seeds        int
	persistent   bool // a seed that fails with another message does not end the search

	finding string // a regular expression; if it matches the output, only its first group is the message
	want    string // a regular expression for the message; empty: any failure counts
}

const clusterFinding = `seed \d+ violates (.*)`

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// parseRows reads a file of checks/.
func parseRows(name, content string) (all []mutant) {
	var scope row
	var m mutant // has a name within a named block
	for i, line := range strings.Split(content+"\n", "\n") {
		where := fmt.Sprintf("%s:%d", name, i+1)
		verb, rest, _ := strings.Cut(oneLine(line), " ")
		if m.name != "" && (verb == "" || verb == "mutant") {
			all, m, scope = append(all, m), mutant{}, row{}
		}
		switch {
		case verb == "" || verb[0] == '#':
		case verb == "mutant":
			m, scope = mutant{where: where, name: rest}, row{}
		case verb == "file":
			scope = row{file: rest}
			if m.name == "" || m.catcher.pkg == "" {
				m.catcher = parseCatcher("by", "./"+path.Dir(rest))
			}
		case verb == "func":
			scope.function = rest
		case m.name != "" && (verb == "whole-system" || verb == "live"):
			m.campaigns = append(m.campaigns, parseCampaign(verb, rest))
		case verb == "by" || verb == "scenario" || verb == "seeds":
			m.catcher = parseCatcher(verb, rest)
		case m.name != "":
			m.rows = append(m.rows, scope.parse(verb, rest))
		default:
			rest, reason, redundant := strings.Cut(rest, " // redundant: ")
			if redundant {
				reason = "redundant: " + reason
			}
			all = append(all, mutant{where: where, rows: []row{scope.parse(verb, rest)}, catcher: m.catcher, exempt: reason})
		}
	}
	return all
}

func (r row) parse(verb, rest string) row {
	verb, occurrence, _ := strings.Cut(verb, "#")
	r.occurrence, _ = strconv.Atoi(occurrence)
	rest, r.each = strings.CutPrefix(rest, "each ")
	r.text, r.with, _ = strings.Cut(rest, " => ")
	r.verb = verb
	return r
}

// pattern matches the row's text in the source.
func (r row) pattern() *regexp.Regexp {
	if r.exact {
		return regexp.MustCompile(regexp.QuoteMeta(r.text))
	}
	return regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(r.text), " ", `\s+`))
}

func parseCatcher(verb, rest string) catcher {
	rest, want, _ := strings.Cut(rest, " => ")
	if verb == "scenario" {
		name, from, _ := strings.Cut(rest, " from ")
		first, _ := strconv.Atoi(from)
		return catcher{pkg: "./sim/internal/cluster", tests: "TestCampaign$", env: "GOMAXPROCS=1 CLUSTER_RUNS=1 CLUSTER_SCENARIO=" + name,
			seedVariable: "CLUSTER_SEED", skippedSeeds: max(first-1, 0), seeds: 40, finding: clusterFinding, want: want}
	}
	if verb == "seeds" {
		runs, _ := strconv.Atoi(rest)
		c := tableCatcher(Mutant{Hunt: Hunt{Runs: runs}})
		c.want = want
		return c
	}
	pkg, tests, _ := strings.Cut(rest, " ")
	return catcher{pkg: pkg, tests: cmp.Or(tests, "Test"), finding: clusterFinding, want: want}
}

// parseCampaign reads a row that names a test of real nodes. Their runs do not repeat exactly, so each gets several.
func parseCampaign(verb, rest string) catcher {
	rest, want, _ := strings.Cut(rest, " => ")
	count, command, _ := strings.Cut(rest, " ")
	runs, _ := strconv.Atoi(count)
	if verb == "live" {
		return catcher{pkg: livePackage, command: command, seedVariable: "RUN", seeds: runs, persistent: true, finding: liveFinding, want: want}
	}
	first, _ := strconv.Atoi(strings.TrimPrefix(command, "from "))
	return catcher{pkg: "./internal/test/wholesystem", tests: "TestWholeSystem$", env: "GOMAXPROCS=1 WHOLE_RUNS=1",
		seedVariable: "WHOLE_SEED", skippedSeeds: max(first-1, 0), seeds: runs, persistent: true, finding: clusterFinding, want: want}
}

// byCampaign returns each mutant once for each of its campaigns, or as it is if it has none.
// The copies share one switch.
func byCampaign(mutants []mutant) (all []mutant) {
	for _, m := range mutants {
		if m.campaigns == nil {
			all = append(all, m)
		}
		for _, c := range m.campaigns {
			m.catcher = c
			m.campaign, _, _ = strings.Cut(cmp.Or(c.command, "whole-system"), " --")
			all = append(all, m)
		}
	}
	return all
}

// tableRows turns each entry of the exported table into an edit row.
func tableRows() (all []mutant) {
	for i, entry := range Mutants {
		m := mutant{where: fmt.Sprint("table:", i+1), name: entry.Name, catcher: tableCatcher(entry),
			rows: []row{{file: entry.File, verb: "edit", text: entry.Old, with: entry.New, exact: true}}}
		all = append(all, m)
	}
	return all
}

func tableCatcher(entry Mutant) catcher {
	want := "(?m)^(" + strings.Join(entry.Invariants, "|") + "):"
	if pkg, test, directed := strings.Cut(entry.Directed, " "); directed {
		return catcher{pkg: pkg, tests: test + "$", finding: `\b((?:[ID]\d+|overload): .*)`, want: want}
	}
	env := fmt.Sprintf("GOMAXPROCS=1 SIM_HUNT=1 SIM_N=%d SIM_BYZANTINE=%s", entry.Hunt.N, entry.Hunt.Byzantine)
	if entry.Hunt.Primary {
		env += " SIM_PRIMARY=1"
	}
	if entry.Hunt.Crash {
		env += " SIM_CRASH=1"
	}
	return catcher{pkg: "./sim", tests: "TestHunt$", env: env, seedVariable: "SIM_SEED", seeds: cmp.Or(entry.Hunt.Runs, 300),
		persistent: true, finding: `HUNT \d+ (.*)`, want: want}
}
