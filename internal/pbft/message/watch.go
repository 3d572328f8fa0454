package message

import "github.com/tagma-db/tagma/internal/base/wire"

// Watch asks one replica to say once when a keyspace is beyond a version
// (machine.Reader). A client sends it to each replica over that replica's own link.
type Watch struct {
	Nonce    uint64 // the answer carries it; another Watch of the client with it takes this one's place
	Keyspace []byte // 1 to MaxKeyspace bytes
	After    uint64
}

// News answers a Watch. A client believes the version that f+1 replicas have reached.
type News struct{ Nonce, Version uint64 }

// Frame encodes the question.
func (q *Watch) Frame(c *Config) *wire.Frame {
	var w wire.Writer
	w.U64(q.Nonce)
	w.Bytes(q.Keyspace)
	w.U64(q.After)
	return wire.Encode(Header(c, KindWatch, wire.NoAuthor), w.B)
}

func decodeWatch(r *wire.Reader) *Watch {
	q := &Watch{Nonce: r.U64(), Keyspace: r.Bytes(MaxKeyspace), After: r.U64()}
	if len(q.Keyspace) == 0 {
		r.Fail()
	}
	return q
}

// Frame encodes the answer as replica author.
func (a *News) Frame(c *Config, author int) *wire.Frame {
	var w wire.Writer
	w.U64(a.Nonce)
	w.U64(a.Version)
	return wire.Encode(Header(c, KindNews, author), w.B)
}

// Watch returns the message's body if it is a question for news.
func (m *Message) Watch() (*Watch, bool) {
	q, ok := m.body.(*Watch)
	return q, ok
}

// News returns the message's body if it is the answer to a Watch.
func (m *Message) News() (*News, bool) {
	a, ok := m.body.(*News)
	return a, ok
}

// MaxWatches is the least number of questions for news that a replica has room for.
const MaxWatches = 4096
