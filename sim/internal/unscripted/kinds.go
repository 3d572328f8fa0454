package unscripted

import (
	"fmt"
	"reflect"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/subscription"
)

// Kind names what a frame carries: a message of package pbft, a control message, or an update of a subscription.
type Kind string

// The kinds that are not named after an entry of the product's tables.
const (
	updateKind      Kind = "subscription update"
	probeKind       Kind = "link probe"
	probeAnswerKind Kind = "answer to a link probe"
)

// controlKinds names the control messages by their tags.
var controlKinds = func() (names [256]Kind) {
	for _, m := range control.Messages() {
		names[m.Tag()] = Kind(fmt.Sprintf("%T", m))
	}
	return names
}()

// KindOf returns the kind of a frame, which need not be well-formed.
func KindOf(f *wire.Frame) Kind {
	switch f.Kind {
	case subscription.Kind:
		return updateKind
	case control.Kind:
		r := wire.NewReader(f.Body)
		nonce, tag := r.U64(), r.U8()
		if tag != (*control.Hello).Tag(nil) || nonce == 0 {
			return controlKinds[tag]
		}
		if r.U64(); r.U8() != 0 {
			return probeKind
		}
		return probeAnswerKind
	}
	return Kind(message.Kind(f.Kind).String())
}

// Kinds returns every kind in the product's tables.
func Kinds() (all []Kind) {
	for _, f := range specimens(&message.Config{}, 0, nil) {
		all = append(all, KindOf(f))
	}
	return all
}

// specimens returns an empty, unsigned message of every kind in a member's name.
func specimens(cfg *message.Config, self int, signer auth.Signer) (all []*wire.Frame) {
	for kind := message.KindRequest; kind.String() != message.Kind(0).String(); kind++ {
		m := parsed{Body: &struct{}{}, header: wire.Header{Kind: uint8(kind), Cluster: cfg.Cluster, Group: cfg.Group, Epoch: cfg.Epoch, Author: uint16(self)}}
		if layout := layouts[kind]; layout != nil {
			m.Body = reflect.New(layout).Interface()
		}
		if fetch, ok := m.Body.(*message.Fetch); ok { // an empty one has nothing to change
			fetch.Digests = make([]wire.Digest, 1)
		}
		all = append(all, m.frame(signer))
	}
	for _, m := range control.Messages() {
		all = append(all, control.Packet{Group: cfg.Group, Body: m}.Frame(cfg.Cluster))
	}
	for _, probe := range []bool{true, false} {
		all = append(all, control.Packet{Nonce: 1, Body: &control.Hello{Probe: probe}}.Frame(cfg.Cluster))
	}
	return append(all, (&subscription.Update{}).Frame(subscription.Header(cfg, self)))
}
