package twophase

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Limits. Times are milliseconds.
const (
	MaxParts          = 256    // keyspaces of one transaction
	NarrowParts       = 32     // likewise, without protocol.WideTransactions; a transaction with more is "wide"
	MaxPrepared       = 1024   // parts that hold locks in one keyspace
	MaxClientPrepared = 256    // of those, by one client key
	MaxOverdue        = 4096   // further parts in one keyspace, which wait for a lost group
	MaxClientCancels  = 2048   // of transactions that a keyspace has not seen, by one client key, until their deadlines
	Window            = 10_000 // before its deadline, in which a transaction can be prepared
	Retention         = 60_000 // after its deadline, for which its outcome is kept

	// MaxManifest bounds an encoded Manifest, and NarrowManifest one that is not wide.
	MaxManifest    = manifestHead + MaxParts*maxMember
	NarrowManifest = manifestHead + NarrowParts*maxMember

	manifestHead = 32 + 2*8 + 8 + 4
	maxMember    = 4 + maxKeyspace + sha256.Size

	maxKeyspace     = 255 // message.MaxKeyspace
	clusterKeyspace = "\x00"
	maxDeadline     = 1 << 60 // so that sums of times cannot overflow
)

// Manifest describes a transaction. Each part carries it, so all keyspaces agree on who takes part.
type Manifest struct {
	Client   [32]byte  // the key that signs every part
	Nonce    [2]uint64 // random, and new for each attempt
	Deadline int64     // agreed time after which no part is accepted
	Parts    []Member  // 2 to MaxParts different keyspaces; the first is the coordinator

	// Each part of a wide transaction has the whole manifest, so hashing it is most of what a part costs.
	decodedFrom []byte      // nil unless DecodeManifest has returned it
	hash        wire.Digest // of decodedFrom; zero until ID needs it
}

// Member is one keyspace of a transaction.
type Member struct {
	Keyspace string
	Digest   wire.Digest // SHA-256 of its encoded part
}

// Code implements codec.Value.
func (m *Manifest) Code(c *codec.Coder) {
	codec.Hash(&m.Client, c)
	codec.Numbers(c, &m.Nonce[0], &m.Nonce[1])
	codeDeadline(&m.Deadline, c)
	codec.List(c, &m.Parts, MaxParts, func(p *Member, c *codec.Coder) {
		codeKeyspace(&p.Keyspace, c)
		codec.Hash(&p.Digest, c)
	})
	c.Require(len(m.Parts) >= 2)
	if c.Reading() {
		named := make(map[string]bool, len(m.Parts))
		for _, p := range m.Parts {
			named[p.Keyspace] = true
		}
		c.Require(len(named) == len(m.Parts))
	}
}

func codeDeadline(deadline *int64, c *codec.Coder) {
	codec.Numbers(c, deadline)
	c.Require(*deadline > 0 && *deadline <= maxDeadline)
}

// codeKeyspace refuses the names that no group speaks for, whose vote would never come.
func codeKeyspace(name *string, c *codec.Coder) {
	c.String(name, maxKeyspace)
	c.Require(*name != "" && *name != clusterKeyspace)
}

// Encode returns the canonical encoding.
func (m *Manifest) Encode() []byte { return codec.Encode(m) }

// DecodeManifest reads an untrusted Manifest. Neither that nor raw may be changed afterwards.
func DecodeManifest(raw []byte) (m *Manifest, ok bool) {
	m = &Manifest{decodedFrom: raw}
	return m, codec.Decode(raw, m) == nil
}

// Index returns the place of a keyspace among the parts, or -1.
func (m *Manifest) Index(keyspace string) int {
	for i := range m.Parts {
		if m.Parts[i].Keyspace == keyspace {
			return i
		}
	}
	return -1
}

// ID returns the identity of the transaction.
func (m *Manifest) ID() ID {
	if m.decodedFrom == nil {
		return ID{m.Deadline, sha256.Sum256(m.Encode())}
	}
	if m.hash == (wire.Digest{}) {
		m.hash = sha256.Sum256(m.decodedFrom)
	}
	return ID{m.Deadline, m.hash}
}

// ID identifies a transaction. It includes the deadline, so a question with a false one is
// about another transaction, and the rows of transactions are in the order in which they expire.
type ID struct {
	Deadline int64
	Hash     wire.Digest // of the Manifest
}

func (id ID) key(row byte) []byte {
	key := append(make([]byte, 0, 1+8+sha256.Size), row)
	return append(binary.BigEndian.AppendUint64(key, uint64(id.Deadline)), id.Hash[:]...)
}

func idOf(key []byte) ID { return ID{int64(binary.BigEndian.Uint64(key[1:])), wire.Digest(key[1+8:])} }
