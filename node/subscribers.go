package node

import (
	"maps"
	"time"

	"github.com/tagma-db/tagma/transport"
)

// subscriberIdle is longer than a replica keeps a subscription that is not renewed. It answers each renewal.
const subscriberIdle = time.Minute

// subscriberLinks remembers the connection of each subscription. askers alone would not do, because
// a few thousand reads make it forget a question, and a subscription is answered for much longer.
// Its updates must also never go to the other connections of its key, which may be of an earlier
// release. It belongs to whoever holds the loop lock.
type subscriberLinks struct {
	byAsker map[asker]subscriberLink // about one for each subscription
	sweptAt time.Time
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
