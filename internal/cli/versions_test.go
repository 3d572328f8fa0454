package cli

import (
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/base/input"
)

func TestExplainGivesTheRequestLimitOfTheManual(t *testing.T) {
	manual, err := os.ReadFile("../../docs/reference/configuration-and-limits.md")
	if err != nil {
		t.Fatal(err)
	}
	row := regexp.MustCompile(`(?m)^\| Request \| ([\d.]+) MiB`).FindSubmatch(manual)
	if row == nil {
		t.Fatal("the manual has no row for the size of a request")
	}
	mebibytes, err := strconv.ParseFloat(string(row[1]), 64)
	if err != nil {
		t.Fatal(err)
	}
	want := input.Size(int(mebibytes * (1 << 20)))
	if _, stdout, _ := tagma(t, "", "config", "explain"); !regexp.MustCompile(`(?m)^request +` + want + `,`).MatchString(stdout) {
		t.Errorf("the manual allows a request %s, but config explain prints\n%s", want, stdout)
	}
}
