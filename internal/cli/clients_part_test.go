package cli

import (
	"crypto/ed25519"
	"os"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

func TestFileNamedLikeARegisteredKeyIsStillAPart(t *testing.T) {
	t.Chdir(t.TempDir())
	signer := func(seed byte) auth.Signer {
		return auth.NewSigner(ed25519.NewKeyFromSeed(append(make([]byte, ed25519.SeedSize-1), seed)))
	}
	registered, inFile := signer(1).Public(), signer(2)
	policy := &directory.Policy{Clients: []directory.Client{{Key: registered}}}
	if part, err := clientPart(policy, registered.String()); err != nil || part.Key != registered {
		t.Errorf("without the file, got %+v and %v", part, err)
	}
	if err := os.WriteFile(registered.String(), (&files.Part{Role: directory.ClientKey, Name: "other"}).Sign(inFile), 0o600); err != nil {
		t.Fatal(err)
	}
	if part, err := clientPart(policy, registered.String()); err != nil || part.Key != inFile.Public() {
		t.Errorf("with the file, got %+v and %v", part, err)
	}
}
