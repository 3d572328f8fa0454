package client

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/proof"
)

// MaxTrustAnchor bounds the file of a TrustAnchor, in bytes.
const MaxTrustAnchor = 16 << 10

const (
	anchorFormat = "tagma anchor 1"
	anchorAdvice = "get the file from `tagma receipt anchor` again, from a source that you trust"
)

// TrustAnchor is a point in a cluster's history that a verifier of receipts trusts in
// addition to the genesis. It is not signed, so it must come from a trusted source.
type TrustAnchor struct {
	Cluster          string `json:"cluster"` // hexadecimal identity of the genesis
	DirectoryVersion uint64 `json:"directory_version"`
	Epoch            uint64 `json:"epoch"`   // of group 0
	Members          string `json:"members"` // hexadecimal digest of that epoch's configuration
}

type anchorFile struct {
	Format string `json:"format"`
	TrustAnchor
}

// Encode returns the anchor's file.
func (a TrustAnchor) Encode() []byte {
	text, _ := json.MarshalIndent(anchorFile{anchorFormat, a}, "", "  ") // strings and numbers always encode
	return append(text, '\n')
}

// DecodeTrustAnchor parses a file that `tagma receipt anchor` has written.
func DecodeTrustAnchor(text []byte) (*TrustAnchor, error) {
	var file anchorFile
	if err := file.decode(text); err != nil {
		return nil, Refuse(anchorAdvice, "it is not a trust anchor: %w", err)
	}
	return &file.TrustAnchor, nil
}

func (f *anchorFile) decode(text []byte) error {
	if len(text) > MaxTrustAnchor {
		return fmt.Errorf("it exceeds %d KiB", MaxTrustAnchor>>10)
	}
	switch err := input.DecodeJSON(bytes.NewReader(text), f); {
	case len(bytes.TrimSpace(text)) == 0:
		return errors.New("the file is empty")
	case err != nil:
		return err
	case f.Format != anchorFormat:
		return fmt.Errorf("its format is %.40q, not %q", f.Format, anchorFormat)
	case sameDocument(text, f.Encode()) != nil:
		return errors.New("a field is missing or null")
	}
	return f.check()
}

func (a *TrustAnchor) check() error {
	_, cluster := parseDigest(a.Cluster)
	_, members := parseDigest(a.Members)
	if !cluster || !members {
		return errors.New("cluster and members must have 64 hexadecimal digits")
	}
	if a.DirectoryVersion == 0 && a.Epoch > 0 { // version 0 is the genesis
		return errors.New("directory_version must be positive after epoch 0")
	}
	return nil
}

func (a *TrustAnchor) open(g *Genesis) (*proof.Anchor, error) {
	if err := a.check(); err != nil {
		return nil, Refuse(anchorAdvice, "the trust anchor is invalid: %w", err)
	}
	if cluster, _ := parseDigest(a.Cluster); cluster != g.ID() {
		return nil, Refuse("use the genesis and the anchor of one cluster", "the trust anchor is from a cluster with another genesis")
	}
	members, _ := parseDigest(a.Members)
	return &proof.Anchor{Version: a.DirectoryVersion, Epoch: a.Epoch, Members: members}, nil
}

func parseDigest(text string) (d wire.Digest, ok bool) {
	raw, err := hex.DecodeString(text)
	copy(d[:], raw)
	return d, err == nil && len(raw) == len(d)
}
