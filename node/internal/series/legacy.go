package series

import (
	"encoding/binary"
	"hash"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// legacyNote is a cacheNote as release e8da1be wrote it. That cache has a fingerprint in place of every
// value. Fingerprints show what has changed but give no trees, so the next backup fetches the whole
// state, writes a layer as usual, and replaces the cache.
type legacyNote struct {
	*cacheNote
	key *[32]byte // of the fingerprints
}

// Code implements codec.Value.
func (n legacyNote) Code(c *codec.Coder) {
	c.Text(&n.name)
	codec.Hash(&n.recipients, c)
	codec.Hash(n.key, c)
	n.index.Code(c)
}

// fingerprint returns the start of the HMAC of an entry's value, and its length as a varint.
func fingerprint(mac hash.Hash, x *engine.Entry) []byte {
	const macBytes = 12
	mac.Reset()
	mac.Write(x.Value)
	return binary.AppendUvarint(mac.Sum(nil)[:macBytes], uint64(len(x.Value)))
}

// digestsNote is a cacheNote as releases 6e5939f and 936e6015 wrote it. That cache has a layer for each group,
// with a digest in place of every value. The next backup builds the trees from those.
type digestsNote struct{ *cacheNote }

// Code implements codec.Value.
func (n digestsNote) Code(c *codec.Coder) {
	const digestsMagic = "tagma backup cache 2"
	magic, scrubbed := digestsMagic, make([]scrubPosition, len(n.index.Chains))
	c.Text(&magic, &n.name)
	codec.Hash(&n.recipients, c)
	codec.List(c, &scrubbed, directory.MaxNodes, (*scrubPosition).code)
	n.index.Code(c)
	c.Require(magic == digestsMagic && len(scrubbed) == len(n.index.Chains))
}

// scrubPosition says how far release 6e5939f has read a chain's files.
type scrubPosition struct {
	layer, offset int64
	hash          []byte
}

func (p *scrubPosition) code(c *codec.Coder) {
	const maxHashState = 1 << 10 // bytes
	codec.Numbers(c, &p.layer, &p.offset)
	c.Bytes(&p.hash, maxHashState)
}
