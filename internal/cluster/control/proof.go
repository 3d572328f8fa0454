package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// Bounds of a verified read, in bytes.
const (
	MaxProvenOp     = 64 << 10
	MaxProof        = wire.MaxFrame - 4<<10
	MaxProofRefusal = 1 << 10
)

// Query is everything besides the checkpoint that the result of a verified read depends
// on. The client states it, so a replica cannot influence the result.
type Query struct {
	Keyspace  []byte
	Principal [32]byte
	Op        []byte
	Limits    machine.Limits
	Delegate  bool
	Receipt   bool // see machine.ProvenRows
}

// Code implements codec.Value.
func (q *Query) Code(c *codec.Coder) {
	c.Bytes(&q.Keyspace, message.MaxKeyspace)
	codec.Hash(&q.Principal, c)
	c.Bytes(&q.Op, MaxProvenOp)
	codec.Numbers(c, &q.Limits.TxnOps, &q.Limits.OperationBytes)
	codec.Numbers(c, &q.Limits.QuotaBytes)
	c.Bools(&q.Delegate, &q.Receipt)
}

// Call returns the call of the machine's Read, without its MachineVersion.
func (q *Query) Call(protocol int) machine.Call {
	return machine.Call{Keyspace: q.Keyspace, Principal: q.Principal, Op: q.Op, Protocol: protocol, Limits: q.Limits, Delegate: q.Delegate}
}

// GetProof asks a member for the Proof of a read at its stable checkpoint.
type GetProof struct{ Query }

func (*GetProof) Tag() uint8 { return 40 }

// ProofStatus says whether a replica has proven a read, or why not.
type ProofStatus uint8

// Statuses.
const (
	Proven ProofStatus = iota
	ProofBusy
	ProofNoCheckpoint
	ProofNotServed
	ProofOtherPolicy
	ProofDenied
	ProofRefused
	ProofTooLarge
	ProofUnsupported
	proofStatusEnd
)

// Temporary reports whether the same read may succeed soon.
func (s ProofStatus) Temporary() bool { return s >= ProofBusy && s <= ProofOtherPolicy }

func (s ProofStatus) Error() string {
	return [...]string{
		"it has sent a proof",
		"it has too many proofs to compute",
		"it has no stable checkpoint of the keyspace",
		"it does not serve the keyspace",
		"it has another version of the cluster's settings",
		"it denies this client the right to proofs",
		"its state machine refuses the read",
		"the proof would be too large",
		"proofs need protocol version 2 and a read-only operation",
	}[s]
}

// Proof answers GetProof.
type Proof struct {
	Status ProofStatus
	Newest uint64 // the keyspace's version at the replica, as an unproven hint
	Body   []byte // a proof.Proof, or with ProofRefused the machine's refusal
}

func (*Proof) Tag() uint8 { return 41 }

func (m *Proof) Code(c *codec.Coder) {
	codec.Enum(c, &m.Status, proofStatusEnd)
	codec.Numbers(c, &m.Newest)
	c.Bytes(&m.Body, MaxProof)
}

// Permit checks a query against a policy and the key that has sent it.
func (q *Query) Permit(p *directory.Policy, sender [32]byte) ProofStatus {
	switch client := p.Client(sender); {
	case q.Principal != sender, len(q.Keyspace) == 0, string(q.Keyspace) == string(pbft.ClusterKeyspace), !client.May(q.Keyspace, directory.Proofs):
		return ProofDenied
	case q.Limits != p.Settings.Limits(), q.Delegate != client.Has(directory.Delegate):
		return ProofOtherPolicy
	}
	return Proven
}
