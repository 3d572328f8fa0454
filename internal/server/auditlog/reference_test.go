package auditlog

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/reference"
)

func TestReferenceAuditLog(t *testing.T) {
	reference.Check(t, "docs/reference/audit-log.md", "internal/server/auditlog/fields.go, and internal/test/reference/pages/audit-log.tmpl",
		reference.Render(t, "audit-log", 0))
}

// A field that is named by a literal would be missing from the reference.
func TestFieldsAreNamedByConstants(t *testing.T) {
	literal := regexp.MustCompile(`\.(field|word|signed|unsigned|hex|flag|nonzero|escaped|sentence)\("\w+"`)
	files, _ := filepath.Glob("*.go") // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if call := literal.Find(text); call != nil && !strings.HasSuffix(file, "_test.go") {
			t.Errorf("%s has %s; add the field to fields.go", file, call)
		}
	}
}
