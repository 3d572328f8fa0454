package twophase

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/codectest"
)

func TestInvalidManifestsDoNotDecode(t *testing.T) {
	manifest := func(deadline int64, keyspaces ...string) *Manifest {
		m := &Manifest{Deadline: deadline}
		for _, name := range keyspaces {
			m.Parts = append(m.Parts, Member{Keyspace: name})
		}
		return m
	}
	codectest.Refuses(t, manifest(maxDeadline, "a", "b"), manifest(maxDeadline+1, "a", "b"))
	codectest.Refuses(t, manifest(1, "a", "b"),
		manifest(0, "a", "b"), manifest(1, "a"), manifest(1, "a", "a"), manifest(1, "a", ""), manifest(1, "a", clusterKeyspace))
}
