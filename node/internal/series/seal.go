package series

import (
	"bytes"
	"errors"
	"io"
	"strings"

	"filippo.io/age"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/damage"
)

var (
	errDecryption = errors.New("cannot be decrypted, so it has been altered")
	errOutline    = errors.New("does not match its encrypted content, so it has been altered")
	errMisplaced  = error(damage.Altered("belongs to another backup"))
)

// outline returns what listing and pruning need of an index, which is stored in the clear.
// It has no key, name, state root or other hash of a state.
func (x *Index) outline(sealed []byte) *Index {
	o := &Index{Cluster: x.Cluster, Time: x.Time, Written: x.Written, Genesis: x.Genesis, Partial: x.Partial, Archive: x.Archive, sealed: sealed}
	for _, c := range x.Chains {
		bare := Chain{Group: c.Group}
		for _, l := range c.Layers {
			bare.Layers = append(bare.Layers, Layer{Part: l.Part})
		}
		o.Chains = append(o.Chains, bare)
	}
	if x.Incomplete() {
		o.lacking = hiddenMarks
	}
	return o
}

// seal returns the index to store: if there are recipients, the outline with x encrypted inside it.
func (r Recipients) seal(x *Index) (*Index, error) {
	if r.keys == nil {
		return x, nil
	}
	var sealed bytes.Buffer
	err := r.encrypt(writeAll(x.encode()))(&sealed)
	return x.outline(sealed.Bytes()), err
}

// unseal returns the whole of a stored index. An outline stays as it is if the series has no identities.
func (s Series) unseal(name string, stored *Index) (*Index, error) {
	if s.encrypted != (len(stored.sealed) > 0) || s.Offsite() && !strings.Contains(name, stored.stamp()) {
		return nil, errMisplaced
	} else if s.identities == nil {
		return stored, nil
	}
	plain, err := age.Decrypt(bytes.NewReader(stored.sealed), s.identities...)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, advice.Wrap(ErrInaccessible, "give --identity the file of a recipient with which that backup was taken", "the identity does not match any recipient of %s", s.Path(name))
	} else if err != nil {
		return nil, errDecryption
	}
	raw, err := io.ReadAll(plain)
	if err != nil {
		return nil, errDecryption
	}
	x, err := decodeIndex(raw)
	if err == nil && !bytes.Equal(x.outline(stored.sealed).encode(), stored.encode()) {
		return nil, errOutline
	}
	return x, err
}
