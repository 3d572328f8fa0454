package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Kind is the frame kind of every Message. Builds that do not know it drop the frame.
const Kind = 0x90

// Message is the body of a frame of that kind.
type Message interface{ codec.Tagged }

var messages = codec.NewVariants(
	newMessage[Hello], newMessage[GetDirectory], newMessage[DirectoryPage], newMessage[GetRoute], newMessage[Route], newMessage[Refusal],
	newMessage[GetCheckpoint], newMessage[Checkpoint], newMessage[GetVitals], newMessage[Vitals], newMessage[GetLinks], newMessage[Links],
	newMessage[GetLatency], newMessage[Latency], newMessage[GetAudit], newMessage[Audit], newMessage[GetAdmission], newMessage[Admission],
	newMessage[GetExport], newMessage[Export], newMessage[GetState], newMessage[State], newMessage[GetRebuild], newMessage[Rebuild],
	newMessage[GetKeyspaces], newMessage[Keyspaces], newMessage[Relay], newMessage[GetProgress], newMessage[Progress], newMessage[GetPage],
	newMessage[Page], newMessage[Forward], newMessage[SignedAnswer], newMessage[GetProof], newMessage[Proof], newMessage[Support],
	newMessage[GetLineage], newMessage[Lineage], newMessage[GetUnreached], newMessage[Unreached], newMessage[Clock], newMessage[Report],
	newMessage[Recorded], newMessage[Disk], newMessage[GetSizes], newMessage[Sizes], newMessage[Notices], newMessage[GetLocks],
	newMessage[Locks], newMessage[GetAccusations], newMessage[Accusations], newMessage[Accuse], newMessage[GetUsage], newMessage[Usage],
	newMessage[GetUnfinished], newMessage[Unfinished], newMessage[SubmitFor], newMessage[GetCopy], newMessage[Copy],
	newMessage[GetSources], newMessage[Sources],
)

func newMessage[T any, P interface {
	*T
	Message
}]() Message {
	return P(new(T))
}

// Messages returns a zero value of every type of Message.
func Messages() []Message { return messages.Zeros() }

// Packet is a message with its addressing.
type Packet struct {
	Group uint64 // that it is about
	Nonce uint64 // an answer repeats that of its request
	Body  Message
}

// Code implements codec.Value. The nonce comes first, where message.ThreadOf looks for it.
func (p *Packet) Code(c *codec.Coder) {
	codec.Numbers(c, &p.Nonce)
	codec.Union(c, &p.Body, messages)
}

// Frame encodes the packet.
func (p Packet) Frame(cluster wire.Digest) *wire.Frame {
	body := codec.Encode(&p)
	return wire.EncodeUnhashed(wire.Header{Kind: Kind, Cluster: cluster, Group: p.Group, Author: wire.NoAuthor}, len(body), func(w *wire.Writer) { w.Raw(body) })
}

// Decode reads a packet of a cluster.
func Decode(cluster wire.Digest, f *wire.Frame) (Packet, error) {
	p := Packet{Group: f.Group}
	if f.Header != (wire.Header{Kind: Kind, Cluster: cluster, Group: f.Group, Author: wire.NoAuthor}) || f.Signature != nil {
		return p, wire.ErrMalformed
	}
	err := codec.Decode(f.Body, &p)
	return p, err
}

// ReadsState reports, without decoding it, whether a frame asks a node to read its rows or its counters of load.
func ReadsState(f *wire.Frame) bool {
	tag := tagOf(f)
	return f.Kind == Kind && (tag == (*GetProof).Tag(nil) || tag == (*GetKeyspaces).Tag(nil) || tag == (*GetLocks).Tag(nil) || tag == (*GetSources).Tag(nil))
}

// AsksForVitals reports, without decoding it, whether a frame is a GetVitals.
func AsksForVitals(f *wire.Frame) bool { return f.Kind == Kind && tagOf(f) == (*GetVitals).Tag(nil) }

// SharesDirectory reports, without decoding it, whether a frame is part of the exchange of the directory.
func SharesDirectory(f *wire.Frame) bool {
	tag := tagOf(f)
	return f.Kind == Kind && (tag == (*Hello).Tag(nil) || tag == (*GetDirectory).Tag(nil) || tag == (*DirectoryPage).Tag(nil) || tag == (*GetRoute).Tag(nil))
}

func tagOf(f *wire.Frame) uint8 {
	r := wire.NewReader(f.Body)
	r.U64() // the nonce
	return r.U8()
}

// Hello tells the sender's directory version, as a hint. With Probe it asks for one in return.
type Hello struct {
	Version uint64
	Probe   bool
}

func (*Hello) Tag() uint8 { return 1 }

func (m *Hello) Code(c *codec.Coder) {
	codec.Numbers(c, &m.Version)
	c.Bools(&m.Probe)
}

// GetDirectory asks any node for a DirectoryPage.
type GetDirectory struct{ directory.Cursor }

func (*GetDirectory) Tag() uint8 { return 2 }

// DirectoryPage is one page of a directory.Download.
type DirectoryPage struct{ directory.Update }

func (*DirectoryPage) Tag() uint8 { return 3 }

// GetRoute asks any node for the Route of a keyspace.
type GetRoute struct {
	Epoch    uint64 // the newest of group 0 that the sender knows
	Keyspace []byte
	Policy   uint64 // the number of the one that it has, from protocol.ManyClients on; otherwise 0
}

func (*GetRoute) Tag() uint8 { return 4 }

func (m *GetRoute) Code(c *codec.Coder) {
	codec.Numbers(c, &m.Epoch)
	if c.Bytes(&m.Keyspace, message.MaxKeyspace); c.Optional(m.Policy != 0) {
		codec.Numbers(c, &m.Policy)
		c.Require(m.Policy != 0)
	}
}

// Route proves the policy, the sender, the owner of a keyspace and, if that is moving, the target.
// It has no rows if the node has no certified directory, or more closings than fit. A spare row may prove the protocol version.
type Route struct {
	Closings    directory.Closings
	Certificate directory.Certificate
	Rows        []directory.Proof
}

const (
	// MaxRouteRows bounds Route.Rows.
	MaxRouteRows = MaxWholeRouteRows + 1
	// MaxWholeRouteRows is the bound without the entry of a confined client, and that of builds before protocol.PrivatePolicies.
	MaxWholeRouteRows = 4
)

func (*Route) Tag() uint8 { return 5 }

func (m *Route) Code(c *codec.Coder) {
	m.Closings.Code(c)
	m.Certificate.Code(c)
	codec.List(c, &m.Rows, MaxRouteRows, (*directory.Proof).Code)
}

// Reason says why a replica refuses a request, a read or a watch for now.
type Reason uint8

// Reasons.
const (
	Allowed   Reason = iota
	NotServed        // the group does not serve the keyspace, or the node does not host the group
	Denied           // by the group's copy of the policy
	Throttled        // so that a move can finish
	Damaged          // the replica is repairing its store; older releases drop this refusal
	Diverged         // the replica has proof that states differ in its group; likewise
	reasonEnd
)

// Refusal tells a client to check its route. It is never an outcome: a refused
// request may still execute, here or in another group.
type Refusal struct {
	Reason   Reason
	Keyspace []byte // empty: any keyspace that the client expects at the packet's group
}

func (*Refusal) Tag() uint8 { return 6 }

func (m *Refusal) Code(c *codec.Coder) {
	codec.Enum(c, &m.Reason, reasonEnd)
	c.Bytes(&m.Keyspace, message.MaxKeyspace)
}

// GetCheckpoint asks a member for its group's Checkpoint.
type GetCheckpoint struct {
	Epoch uint64 // the newest that the sender knows
}

func (*GetCheckpoint) Tag() uint8            { return 7 }
func (m *GetCheckpoint) Code(c *codec.Coder) { codec.Numbers(c, &m.Epoch) }

// Checkpoint is a group's later closings and its newest stable checkpoint, if the member holds it.
type Checkpoint struct {
	Closings    directory.Closings
	Certificate directory.Certificate
}

func (*Checkpoint) Tag() uint8 { return 8 }

func (m *Checkpoint) Code(c *codec.Coder) {
	m.Closings.Code(c)
	m.Certificate.Code(c)
}

// Relay carries a node's own request to a member, which treats the node as its client.
type Relay struct{ Request []byte }

func (*Relay) Tag() uint8            { return 9 }
func (m *Relay) Code(c *codec.Coder) { c.Bytes(&m.Request, wire.MaxFrame) }

// GetProgress asks a member or a learner for its Progress.
type GetProgress struct{}

func (*GetProgress) Tag() uint8        { return 10 }
func (*GetProgress) Code(*codec.Coder) {}

// Progress is one member's account of its group. Members send it unasked to group 0
// while the directory lacks the Status, and to the other group of a move.
type Progress struct {
	Status  directory.Status
	Pages   uint64        // of Status.Move that the target has applied, as far as this group knows
	Digests []wire.Digest // at the source: of the pages after those
	Bytes   uint64        // of those pages, or that a learner has fetched; for display
}

func (*Progress) Tag() uint8 { return 11 }

func (m *Progress) Code(c *codec.Coder) {
	m.Status.Code(c)
	codec.Numbers(c, &m.Pages, &m.Bytes)
	codec.List(c, &m.Digests, Window, codec.Hash)
}

// GetPage asks a member of a move's source for a Page, by its PageNumber.
type GetPage struct{ Number uint64 }

func (*GetPage) Tag() uint8            { return 12 }
func (m *GetPage) Code(c *codec.Coder) { codec.Numbers(c, &m.Number) }

// Page is one page of a move. Its packet names the target.
type Page struct{ Bytes []byte }

func (*Page) Tag() uint8            { return 13 }
func (m *Page) Code(c *codec.Coder) { c.Bytes(&m.Bytes, 1+directory.MaxPageBytes) }
