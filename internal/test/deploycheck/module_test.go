package deploycheck

import (
	"os"
	"regexp"
	"testing"
)

// TestGenprotoIsSplit guards `go mod tidy` in the modules of users, which the manual's test runs.
func TestGenprotoIsSplit(t *testing.T) {
	text, err := os.ReadFile("../../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	if m := regexp.MustCompile(`\tgoogle.golang.org/genproto v0.0.0-(\d{8})`).FindSubmatch(text); m == nil || string(m[1]) < "20230822" {
		t.Error("go.mod must require a version of genproto without googleapis/api and googleapis/rpc; see internal/test/modules/genproto.go")
	}
}
