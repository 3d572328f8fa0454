package arch

import (
	"os"
	"strings"
	"testing"
)

// go.mod lists the module of every package that the product or a test links, also indirectly.
func TestOneLibraryForAWS(t *testing.T) {
	text, err := os.ReadFile("../../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	for _, second := range []string{"github.com/minio/minio-go", "github.com/aws/aws-sdk-go "} {
		if strings.Contains(string(text), second) {
			t.Errorf("go.mod requires %s; use github.com/aws/aws-sdk-go-v2", second)
		}
	}
}
