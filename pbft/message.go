package pbft

import (
	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/wire"
)

// Configuration and units. The fields and methods of these and the following aliases
// are documented in [github.com/tagma-db/tagma/pbft/internal/message].
type (
	Config = message.Config // a group's members and parameters in one epoch; it never changes
	Params = message.Params // window, checkpoint interval, timeouts and quotas, equal at all replicas
	Seq    = message.Seq    // a position in a group's order; the first batch has 1
	View   = message.View   // the period of one primary
	Ticks  = message.Ticks  // logical time; one tick is 10 ms in a real process
)

// A frame becomes a Message through Decode, and a Verified through Opener.Open.
type (
	Kind     = message.Kind     // the kind of a message, as its frame names it
	Message  = message.Message  // a decoded frame whose signatures are not checked yet
	Verified = message.Verified // a message whose signatures its maker has checked
	Opener   = message.Opener   // verifies messages and evidence; not safe for concurrent use
	Send     = message.Send     // a frame for one replica, or for ToAll
)

// Messages between clients and replicas.
type (
	Request     = message.Request     // signed operations on one keyspace, executed at most once
	SessionID   = message.SessionID   // the opening time in milliseconds, then eight random bytes
	Reply       = message.Reply       // one replica's answer to a Request; f+1 must match
	ReplyStatus = message.ReplyStatus // whether the request executed, or why not
	Read        = message.Read        // read-only operations, answered without being ordered
	ReadAnswer  = message.ReadAnswer  // one replica's answer to a Read; q must match
	ReadItem    = message.ReadItem    // the answer to one operation of a Read
	ReadPoint   = message.ReadPoint   // which state an indexed Read is to see
	ReadKind    = message.ReadKind    // whether a ReadItem has a result
	Watch       = message.Watch       // asks for one notification when a keyspace passes a version
	News        = message.News        // that notification
	Probe       = message.Probe       // asks one replica for a Report
	Report      = message.Report      // a replica's own account of its state and of its evidence
	Thread      = message.Thread      // the correlation ID of a question and its answers
)

// Messages between replicas, and their certificates.
type (
	Batch      = message.Batch      // the digests of the requests ordered under one Seq
	Vote       = message.Vote       // the body of a pre-prepare, prepare or commit
	Prepared   = message.Prepared   // a certificate: a pre-prepare and q−1 matching prepares
	Checkpoint = message.Checkpoint // a vote for the state after a slot
	Stable     = message.Stable     // a certificate: q matching checkpoints; nil is the genesis state
	ViewChange = message.ViewChange // asks for a view and carries its author's certificates
	NewView    = message.NewView    // starts a view from q view-changes
	ChangeRef  = message.ChangeRef  // names one of them by author and digest
	Status     = message.Status     // where a replica stands; it drives retransmission and catch-up
	Fetch      = message.Fetch      // asks for batches, requests or view-changes by digest
	StateFetch = message.StateFetch // asks for parts of the state at a checkpoint
	StatePart  = message.StatePart  // which part
	StateItem  = message.StateItem  // a row's key, or the position of a tree node
	StateBlob  = message.StateBlob  // answers a StateFetch
	Closing    = message.Closing    // the next configuration, certified by the epoch that it ends
	Epochs     = message.Epochs     // closings for a peer that is in an older epoch
)

// Evidence of misbehaviour, which Opener.Verify checks from the public keys alone.
type (
	Evidence    = message.Evidence    // who is accused of what, and the frames that show it
	EvidenceRef = message.EvidenceRef // names an item without its frames
	Charge      = message.Charge      // the type of misbehaviour
	Book        = message.Book        // a replica's bounded pool of evidence
)

// ToAll addresses a Send to every other replica of the group.
const ToAll = message.ToAll

// FullFromAll in Read.Full asks every replica for the results.
const FullFromAll = message.FullFromAll

// Kinds of messages.
const (
	KindRequest    = message.KindRequest
	KindBatch      = message.KindBatch
	KindPrePrepare = message.KindPrePrepare
	KindPrepare    = message.KindPrepare
	KindCommit     = message.KindCommit
	KindReply      = message.KindReply
	KindCheckpoint = message.KindCheckpoint
	KindViewChange = message.KindViewChange
	KindNewView    = message.KindNewView
	KindStatus     = message.KindStatus
	KindFetch      = message.KindFetch
	KindProbe      = message.KindProbe
	KindReport     = message.KindReport
	KindStateFetch = message.KindStateFetch
	KindStateBlob  = message.KindStateBlob
	KindRead       = message.KindRead
	KindReadAnswer = message.KindReadAnswer
	KindEpochs     = message.KindEpochs
	KindWatch      = message.KindWatch
	KindNews       = message.KindNews
	KindHave       = message.KindHave
)

// Statuses of a Reply. Busy, Refused and NoSpace are not outcomes: the request may still execute.
const (
	Done    = message.Done    // executed; the result follows or is known by its digest
	Busy    = message.Busy    // not held here: queue full
	Refused = message.Refused // not admissible now: retry
	Expired = message.Expired // definite for a number never sent before: the session has expired or cannot be opened
	TooOld  = message.TooOld  // definite: done earlier, the result is no longer kept
	Reused  = message.Reused  // definite: the number was used for another request
	Denied  = message.Denied  // definite: this key may not use this keyspace
	NoSpace = message.NoSpace // not held here: the disk is full, and it would write

	Tentative = message.Tentative // the result if the batch that is prepared in Reply.View commits; see Client.AcceptTentative
)

// Kinds of a ReadItem.
const (
	ReadRows    = message.ReadRows    // the result follows or is known by its digest
	ReadRetry   = message.ReadRetry   // not now
	ReadRefused = message.ReadRefused // never without the order: it would write, or costs too much
)

// Parts of a state, in the order in which they are fetched.
const (
	StateHead  = message.StateHead  // what the root is made of
	StateNodes = message.StateNodes // nodes of one tree, by where they stand
	StateRows  = message.StateRows  // values of rows, by key
)

// Charges. All but ChargeJunk rest on signatures and convince third parties.
const (
	ChargeEquivocation = message.ChargeEquivocation // two messages of which a correct replica signs one
	ChargeDiverged     = message.ChargeDiverged     // a checkpoint against the stable certificate of its slot
	ChargeInvalid      = message.ChargeInvalid      // a signed message with an invalid body, or certificate in it
	ChargeNewView      = message.ChargeNewView      // a new-view that does not follow from its view-changes
	ChargeBatch        = message.ChargeBatch        // a pre-prepare of an invalid batch
	ChargeJunk         = message.ChargeJunk         // a frame that no correct replica sends
)

// Limits that do not depend on Params.
const (
	MaxKeyspace      = message.MaxKeyspace      // bytes of a keyspace's name, at least 1
	MaxOperation     = message.MaxOperation     // 1.5 MiB, one operation
	MaxRequest       = message.MaxRequest       // a request's operations in all
	RequestCeiling   = message.RequestCeiling   // replaces MaxOperation and MaxRequest from protocol version 2 on
	MaxOperations    = message.MaxOperations    // operations of a request
	MaxBatch         = message.MaxBatch         // digests that a batch can name, whatever Params.BatchCount says
	MaxClaims        = message.MaxClaims        // batch digests in a Status
	MaxFetch         = message.MaxFetch         // digests in a Fetch
	MaxStateItems    = message.MaxStateItems    // rows or nodes in a StateFetch
	MaxSlots         = message.MaxSlots         // slots of a view-change
	MaxWanted        = message.MaxWanted        // items of evidence that a Probe can ask for
	MaxResult        = message.MaxResult        // bytes of the result of one request
	ShortResult      = message.ShortResult      // bytes up to which a result is never replaced by its digest
	MaxReads         = message.MaxReads         // operations of a Read
	MaxWatches       = message.MaxWatches       // watches that a replica keeps at least
	MaxClientWatches = message.MaxClientWatches // no longer a limit: a client may use the room that others leave
	MaxRowKey        = message.MaxRowKey        // bytes of a key in a StateFetch
	MaxConfiguration = message.MaxConfiguration // bytes of an encoded configuration
	MaxClosings      = message.MaxClosings      // closings in an Epochs message
	MaxEvidence      = message.MaxEvidence      // bytes of one item of evidence
	MaxBook          = message.MaxBook          // bytes of all items in a Book
)

// Errors, with the functions that return them.
var (
	ErrKind        = message.ErrKind        // Decode: unknown kind of message
	ErrScope       = message.ErrScope       // Decode: another cluster, group or epoch
	ErrAuthor      = message.ErrAuthor      // Decode: the author may not send this message
	ErrUnsigned    = message.ErrUnsigned    // Decode: a signature is missing, or must not be there
	ErrSignature   = message.ErrSignature   // Opener.Open: a signature does not verify
	ErrWitnessed   = message.ErrWitnessed   // Opener.Verify: the item convinces only its witness
	ErrClosing     = message.ErrClosing     // Config.Close: no quorum signed this end of the epoch
	ErrUncertified = message.ErrUncertified // Config.Certified: no quorum signed this state
)

// Defaults are the parameters of a cluster whose genesis names no others.
func Defaults() Params { return message.Defaults() }

// Decode parses a frame's body: everything that can be checked without a
// signature. Work and memory are bounded by the frame's size.
//
// Releases before v0.8 cannot decode a request whose frame shares its signature. While one of them
// is a member, a driver must drop such frames; see [wire.Frame.SharesSignature].
func Decode(c *Config, f *wire.Frame) (*Message, error) { return message.Decode(c, f) }

// NewOpener makes an Opener for one group and epoch.
//
// If v has a method VerifyFrame(auth.PublicKey, *wire.Frame) bool, the Opener calls that for the
// signature of a frame. It must return what Verify does.
func NewOpener(c *Config, v auth.Verifier) *Opener { return message.NewOpener(c, v) }

// NewRequest signs a request with the given operations.
func NewRequest(c *Config, s auth.Signer, q Request, ops [][]byte) *Request {
	return message.NewRequest(c, s, q, ops)
}

// ResultDigest is the digest of a result in a reply.
func ResultDigest(result []byte) wire.Digest { return message.ResultDigest(result) }

// EncodeResults joins the results of a request's operations into its result.
func EncodeResults(w *wire.Writer, result []byte) { message.EncodeResults(w, result) }

// EncodeLeftOut appends that an operation was not executed, since those before it in its
// request had cost, or answered, enough. The client sends it again.
func EncodeLeftOut(w *wire.Writer) { message.EncodeLeftOut(w) }

// Statuses of a Completion whose operation the cluster's limits have rejected. Both are definite.
const (
	OverQuota = message.OverQuota // the keyspace has reached its quota
	TooLarge  = message.TooLarge  // the operation exceeds the size limit
)

// EncodeRejected appends that an operation was not executed. With OverQuota or TooLarge
// that is its outcome; with any other status the client sends it again.
func EncodeRejected(w *wire.Writer, why ReplyStatus) { message.EncodeRejected(w, why) }

// DecodeResults splits a request's result into those of its operations; nil for one that was
// left out or rejected.
func DecodeResults(result []byte, count int) ([][]byte, error) {
	return message.DecodeResults(result, count)
}

// ThreadOf returns the thread of a frame between a client and a replica, without
// decoding the rest; that of any other frame means nothing.
func ThreadOf(f *wire.Frame) (t Thread) { return message.ThreadOf(f) }

// IsTentative reports whether a frame is a Tentative reply, without decoding the rest.
func IsTentative(f *wire.Frame) bool { return message.IsTentative(f) }

// RequestOf returns the thread and the number of the request that a frame carries or
// replies to, without decoding the rest. ok is false for other kinds and truncated bodies.
func RequestOf(f *wire.Frame) (t Thread, number uint64, ok bool) { return message.RequestOf(f) }

// OperationsOf returns how many operations a request's frame claims to hold, at most
// MaxOperations, without decoding the rest. It is 0 for other kinds and truncated bodies.
func OperationsOf(f *wire.Frame) int { return message.OperationsOf(f) }

// NewClosing joins a configuration and the certificate that bears its mark.
func NewClosing(next []byte, s *Stable) *Closing { return message.NewClosing(next, s) }

// DecodeClosing reads what Encode wrote. The result is not verified.
func DecodeClosing(r *wire.Reader) *Closing { return message.DecodeClosing(r) }

// NewBook makes an empty book for a group.
func NewBook(c *Config) *Book { return message.NewBook(c) }

// DecodeEvidence reads an item, which keeps b. It checks the form alone:
// Verify says whether the item proves anything. The error is wire.ErrMalformed.
func DecodeEvidence(b []byte) (*Evidence, error) { return message.DecodeEvidence(b) }

// Junk is evidence of a frame that came over a replica's own link, and that no
// correct replica sends.
func Junk(from int, f *wire.Frame) *Evidence { return message.Junk(from, f) }
