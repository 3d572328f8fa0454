package session

import (
	"slices"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// watchAgain is how often a client repeats its question: a replica that started anew
// has forgotten it. f+1 of the others suffice meanwhile.
const watchAgain = 500

// watching is the question for news of a Client.
type watching struct {
	token, after uint64
	askAt        message.Ticks
	said         []uint64 // by replica: the version that it has told, 0: none
}

// Watch asks for news of the keyspace: the Completion of token has a version above
// after that f+1 replicas have reached. It takes the place of a Watch before it, whose
// token it returns and which has no Completion, else 0. With token 0 it only ends that.
func (c *Client) Watch(token, after uint64) (replaced uint64) {
	replaced = c.watch.token
	c.watch = watching{token: token, after: after, askAt: c.now, said: make([]uint64, len(c.cfg.Members))}
	return replaced
}

// askNews sends the question, if it is time to.
func (c *Client) askNews(out *ClientEffects) {
	if w := &c.watch; w.token != 0 && c.now >= w.askAt {
		w.askAt = c.now + watchAgain
		q := message.Watch{Nonce: c.nonces(), Keyspace: c.keyspace, After: w.after}
		out.Sends = append(out.Sends, message.Send{To: message.ToAll, Frame: q.Frame(c.cfg)})
	}
}

// ReceiveNews takes an answer that came over the link of replica from.
func (c *Client) ReceiveNews(from int, a *message.News, out *ClientEffects) {
	w := &c.watch
	if w.token == 0 || a.Nonce != c.nonces() || from < 0 || from >= len(w.said) || a.Version <= w.after {
		return
	}
	w.said[from] = max(w.said[from], a.Version)
	told := slices.Sorted(slices.Values(w.said))
	if reached := told[len(told)-c.cfg.Size().Weak()]; reached > w.after {
		out.Done = append(out.Done, Completion{Token: w.token, Outcome: OutcomeDone, Status: message.Done, Read: true, Version: reached})
		w.token = 0
	}
}
