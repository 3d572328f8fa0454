package conn

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestOnlyAQuorumShowsThatAGroupIsOld(t *testing.T) {
	answer := func(item message.ReadItem) Answer {
		return Answer{Read: &message.ReadAnswer{Items: []message.ReadItem{item}}}
	}
	at := func(version int) Answer {
		return answer(message.ReadItem{Result: protocol.Status{Active: version, Fingerprints: make([]wire.Digest, version)}.Encode()})
	}
	served, refused, busy := at(protocol.OldestServed), answer(message.ReadItem{Kind: message.ReadRefused}), answer(message.ReadItem{Kind: message.ReadRetry})
	for name, c := range map[string]struct {
		answers []Answer
		want    int
	}{
		"f+1 are new":       {[]Answer{served, at(protocol.Newest + 1), at(2), at(2)}, protocol.OldestServed},
		"one claims to be":  {[]Answer{served, at(7), at(6), at(7)}, 7},
		"f+1 are old":       {[]Answer{served, at(2), at(2), {}}, 0},
		"the first release": {[]Answer{refused, refused, refused, {}}, protocol.Oldest},
		"no versions":       {[]Answer{busy, busy, busy, {Read: &message.ReadAnswer{}}}, 0},
	} {
		if got := groupVersion(c.answers, 4); got != c.want {
			t.Errorf("%s: got version %d, want %d", name, got, c.want)
		}
	}
}
