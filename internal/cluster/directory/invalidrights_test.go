package directory

import (
	"errors"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/codectest"
	"github.com/tagma-db/tagma/machine"
)

func TestInvalidRightsAreRefused(t *testing.T) {
	codectest.Refuses(t, &Grant{Keyspaces: "k", Right: machine.RightRead}, &Grant{Right: machine.RightRead}, &Grant{Keyspaces: "k"})
	codectest.RefusesTail(t, &KeyUse{}, 0, 0, 0, 0) // an empty name
	if grants, err := ParseGrants([]string{"k=read", "k=fly"}); err == nil {
		t.Errorf("an unknown right gives %v", grants)
	}
	p := FirstPolicy(protocol.Newest)
	if err := p.setPermanent("a*b"); err == nil || !strings.Contains(err.Error(), "one final *") || p.Permanent != "" {
		t.Errorf("a bad pattern gives %q, %v", p.Permanent, err)
	}
}

// Only a group 0 with more than f liars can certify such rows.
func TestProvenButMalformedRedactionIsRefused(t *testing.T) {
	reader, junk := auth.PublicKey{1}, []byte{1}
	proven := func(key string, value []byte) (Proof, redaction) {
		tree, row := Memory{}, Row{key, 1, value}
		root := hashRows(tree, []Row{row})
		return prove(tree, key, row), redaction{entries: root}
	}
	p, outer := proven(counterpart(PolicyRow), junk)
	if _, err := OpenProofs([]Proof{p}, outer.entries, reader); !errors.Is(err, ErrUnproven) {
		t.Errorf("a malformed redaction: %v", err)
	}
	valid := codec.Encode(&entry{client: Client{Key: reader, Name: "reader"}})
	for value, want := range map[string]error{string(valid): nil, string(junk): ErrUnproven} {
		own, x := proven(KeyRow(reader), []byte(value))
		x.public = codec.Encode(new(publicPolicy))
		if _, _, err := x.policyWith(codec.Encode(&own)); !errors.Is(err, want) {
			t.Errorf("the entry %x gives %v, want %v", value, err, want)
		}
	}
}
