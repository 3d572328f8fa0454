package twophase

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func readSource(t *testing.T, path string) string {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

// namesIn returns the first group of each match, sorted.
func namesIn(text, pattern string) (names []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		names = append(names, m[1])
	}
	slices.Sort(names)
	return names
}

// ledgerMethods returns the bodies of Ledger's methods by their names, with capital initials.
func ledgerMethods(t *testing.T) map[string]string {
	t.Helper()
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	method := regexp.MustCompile(`(?m)^func \(l \*Ledger\) (\w+)(.*(?:\n\t.*|\n$)*)`)
	bodies := map[string]string{}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		for _, m := range method.FindAllStringSubmatch(readSource(t, path), -1) {
			bodies[strings.ToUpper(m[1][:1])+m[1][1:]] += m[2]
		}
	}
	return bodies
}

// The manual, the model and the code name the same rules, and only a rule changes a record.
func TestRulesHaveOneSetOfNames(t *testing.T) {
	_, section, _ := strings.Cut(readSource(t, "../../../docs/internals/protocol/transactions.md"), "\n| Rule |")
	table, _, _ := strings.Cut(section, "\n\n")
	rules := namesIn(table, `\n\| (\w+) \|`)
	if modelled := namesIn(readSource(t, "commit.pml"), `(?m)^inline ([A-Z]\w*)\(`); !slices.Equal(rules, modelled) {
		t.Errorf("transactions.md has the rules %v, but commit.pml has %v", rules, modelled)
	}
	methods := ledgerMethods(t)
	for _, rule := range rules {
		if _, ok := methods[rule]; !ok {
			t.Errorf("Ledger has no method for the rule %s", rule)
		}
	}
	changesRecord := regexp.MustCompile(`\bl\.(write|close|keepOutcome)\(`)
	for name, body := range methods {
		if name != "Close" && changesRecord.MatchString(body) && !slices.Contains(rules, name) {
			t.Errorf("Ledger's method %s changes a record; add it as a rule to transactions.md and commit.pml", name)
		}
	}
}
