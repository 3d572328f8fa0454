package cli

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/tool/records"
)

func lines(n int) string {
	var b []byte
	for i := range n {
		b = records.AppendLine(b, fmt.Appendf(nil, "k%d", i+1), []byte("v"))
	}
	return string(b)
}

func TestLoadResumesWithItsFlags(t *testing.T) {
	cmd := (&app{}).loadCmd()
	if err := cmd.ParseFlags([]string{"--keyspace", "shop", "--separator", ";", "--from-line", "7"}); err != nil {
		t.Fatal(err)
	}
	if got, want := shell.Line(resumeArguments("it's.csv", cmd.Flags())...), `'it'\''s.csv' --keyspace=shop '--separator=;'`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
