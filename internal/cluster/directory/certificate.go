package directory

import (
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/merkle"
)

// Epoch is a configuration of a group with the proof that it follows from the first.
type Epoch struct {
	Config  *message.Config
	Members *placement.Configuration
	Chain   []*message.Closing // of all earlier epochs, oldest first
}

// Follow applies closings and returns the last epoch that verifies. Each must be
// signed by the members of the epoch that it closes.
func (e Epoch) Follow(x Closings, v auth.Verifier) *Epoch {
	e.Chain = slices.Clip(e.Chain)
	for i, closing := range x.List {
		if x.First+uint64(i) != e.Config.Epoch {
			continue
		}
		conf, err := placement.Decode(closing.Next)
		if err != nil || conf.Succeeds(e.Members) != nil {
			break
		}
		cfg, err := e.Config.Close(closing, conf.Keys(), v)
		if err != nil {
			break
		}
		e.Config, e.Members, e.Chain = cfg, conf, append(e.Chain, closing)
	}
	return &e
}

// After is Follow with real signatures; closings[0] closes epoch number first.
func (e Epoch) After(first uint64, closings []*message.Closing) *Epoch {
	return e.Follow(Closings{first, closings}, auth.Ed25519{})
}

// Since returns as many closings from an epoch on as suit one message, and whether there are more.
func (e Epoch) Since(first uint64) (x Closings, more bool) {
	var w wire.Writer
	for x.First = first; first < uint64(len(e.Chain)) && len(w.B) < pageBytes; first++ {
		e.Chain[first].Encode(&w)
		x.List = append(x.List, e.Chain[first])
	}
	return x, first < uint64(len(e.Chain))
}

// Closings are the unverified ends of consecutive epochs.
type Closings struct {
	First uint64 // the epoch that List[0] closes
	List  []*message.Closing
}

// Code implements codec.Value.
func (x *Closings) Code(c *codec.Coder) {
	codec.Numbers(c, &x.First)
	codec.List(c, &x.List, 1<<18, func(closing **message.Closing, c *codec.Coder) {
		var w wire.Writer
		if !c.Reading() {
			(*closing).Encode(&w)
		}
		if c.Bytes(&w.B, wire.MaxFrame); c.Reading() {
			r := wire.NewReader(w.B)
			*closing = message.DecodeClosing(&r)
			c.Require(r.Done() == nil)
		}
	})
}

// Summary is what a group's record, and so each of its checkpoints, says about placement.
type Summary struct {
	Served    wire.Digest // Ranges.Digest of what the group serves
	Directory Stamp       // zero except in group 0
}

// Code implements codec.Value.
func (s *Summary) Code(c *codec.Coder) {
	codec.Hash(&s.Served, c)
	s.Directory.Code(c)
}

// Where package host puts the Summary in a group's record.
const (
	summaryOffset = 106
	SummarySize   = 72
)

// ErrUnproven reports rows or a record that no quorum has certified.
var ErrUnproven = errors.New("the answer does not match a certified checkpoint")

// Certificate proves a group's record at a stable checkpoint.
type Certificate struct {
	Epoch  uint64
	Stable []byte // message.Stable.Encode; nil: there is no certificate
	Record []byte
	Path   []byte // from the record to the state root
}

// Code implements codec.Value.
func (x *Certificate) Code(c *codec.Coder) {
	codec.Numbers(c, &x.Epoch)
	c.Bytes(&x.Stable, 64<<10)
	c.Bytes(&x.Record, 256)
	c.Bytes(&x.Path, 1<<10)
}

// Summary returns what the certificate claims, unverified. It is zero before protocol 2.
func (x *Certificate) Summary() (s Summary) {
	if len(x.Record) > summaryOffset+SummarySize {
		codec.MustDecode(x.Record[summaryOffset:summaryOffset+SummarySize], &s)
	}
	return s
}

// Verify checks the certificate against a configuration or one before it.
func (x *Certificate) Verify(cfg *message.Config, v auth.Verifier) (*message.Stable, error) {
	if cfg = cfg.At(x.Epoch); cfg == nil || cfg.Epoch != x.Epoch {
		return nil, ErrUnproven
	}
	stable, err := cfg.Certified(x.Stable, v)
	if err == nil {
		_, err = merkle.VerifyItem(stable.Root, merkle.Item{Name: []byte("group"), Digest: sha256.Sum256(x.Record)}, x.Path)
	}
	if err != nil {
		return nil, ErrUnproven
	}
	return stable, nil
}

// Stamp verifies a certificate of group 0 and returns its directory. Only the newest
// known epoch and the one before count, so that long-retired keys prove nothing.
func (x *Certificate) Stamp(newest *message.Config, v auth.Verifier) (Stamp, error) {
	stamp := x.Summary().Directory
	if _, err := x.Verify(newest, v); err != nil || x.Epoch+1 < newest.Epoch || stamp.Version == 0 {
		return Stamp{}, ErrUnproven
	}
	return stamp, nil
}
