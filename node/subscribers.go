package node

import (
	"encoding/binary"
	"maps"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/internal/transport"
)

const (
	// subscriberIdle is longer than a replica keeps a subscription that is not renewed. It answers each renewal.
	subscriberIdle = 4 * time.Minute
	// Subscribers hear of dropped updates after lostRetry. Beyond maxLostUpdates, they notice at their next renewal.
	lostRetry      = time.Second
	maxLostUpdates = 8192
)

// subscriberLinks remembers the connection of each subscription. callers alone would not do, because
// a few thousand reads make it forget an answered question, and a subscription is answered for much longer.
// Its updates must also never go to the other connections of its key, which may be of an earlier
// release. It belongs to whoever holds the loop lock.
type subscriberLinks struct {
	byAsker map[asker]subscriberLink // about one for each subscription
	sweptAt time.Time

	lost    map[asker]lostUpdate // at most maxLostUpdates
	retryAt time.Time
}

// lostUpdate is the notice that takes the place of the updates that a full send queue has dropped.
type lostUpdate struct {
	link   *transport.Link
	notice []byte
}

type subscriberLink struct {
	link   *transport.Link
	usedAt time.Time
}

// find returns the connection for an update, or nil. asked is the one that has lately sent a request for
// the subscription, if that is known. After its last update, a subscription is forgotten.
func (s *subscriberLinks) find(who asker, asked *transport.Link, last bool, now time.Time) *transport.Link {
	if asked == nil {
		asked = s.byAsker[who].link
	}
	if now.Sub(s.sweptAt) > subscriberIdle { // a group that closes sends no last updates
		s.sweptAt = now
		maps.DeleteFunc(s.byAsker, func(_ asker, x subscriberLink) bool { return now.Sub(x.usedAt) > subscriberIdle })
	}
	if asked == nil || !asked.Connected() {
		delete(s.byAsker, who)
		return nil
	}
	if s.byAsker == nil {
		s.byAsker = map[asker]subscriberLink{}
	}
	if last {
		delete(s.byAsker, who)
	} else {
		s.byAsker[who] = subscriberLink{asked, now}
	}
	return asked
}

// dropped notes an update that its connection had no room for.
func (s *subscriberLinks) dropped(who asker, l *transport.Link, update *wire.Frame, now time.Time) {
	if len(s.lost) == 0 {
		s.lost, s.retryAt = map[asker]lostUpdate{}, now.Add(lostRetry)
	}
	if len(s.lost) < maxLostUpdates {
		s.lost[who] = lostUpdate{l, subscription.Lost(update).Raw()}
	}
}

// tellLosses sends the notices that are due, and keeps those for which there is still no room.
func (s *subscriberLinks) tellLosses(offer func(*transport.Link, []byte) bool, now time.Time) {
	if len(s.lost) > 0 && !now.Before(s.retryAt) {
		s.retryAt = now.Add(lostRetry)
		maps.DeleteFunc(s.lost, func(_ asker, x lostUpdate) bool { return !x.link.Connected() || offer(x.link, x.notice) })
	}
}

// toSubscriber sends an update on the connection of its subscription.
func (p *peers) toSubscriber(who asker, asked *transport.Link, f *wire.Frame) {
	now := time.Now()
	if l := p.subscribers.find(who, asked, subscription.IsLast(f), now); l != nil && !p.sends.Offer(l, f.Raw()) {
		p.subscribers.dropped(who, l, f, now)
	}
}

// subscriberLinked reports whether a subscription has a connection.
func (p *peers) subscriberLinked(client auth.PublicKey, nonce uint64) bool {
	who := asker{client: transport.Key(client)}
	binary.BigEndian.PutUint64(who.thread[:], nonce)
	l := p.subscribers.byAsker[who].link
	return l != nil && l.Connected() || p.callers.find(who) != nil
}
