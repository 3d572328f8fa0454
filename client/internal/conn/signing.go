package conn

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Each session signs its own requests, but in a table a round sends requests of many sessions, which can share
// one signature (wire.SignTogether). So the sessions leave their signatures blank, and the router holds their requests
// back until the round ends. That delays nothing, because no frame is written before then.

// maxSharing is the longest request that shares a signature, in bytes. A longer one costs far more than its check.
// With its path it stays below the sizes at which a session treats a request differently.
const maxSharing = 3 << 10

// blankSigner leaves the signatures of a key to outgoingRequests.sign.
type blankSigner struct{ key auth.PublicKey }

func (s blankSigner) Public() auth.PublicKey { return s.key }

func (blankSigner) Sign([]byte) []byte { return blankSignature[:] }

var blankSignature [auth.SignatureSize]byte

// defersSigning is false for a key in an SSH agent, whose requests carry a delegation that must fit their signature.
func (r *Router) defersSigning() bool {
	_, delegates := r.Signer.(auth.Delegator)
	return !delegates
}

// sessionSigner returns the signer for a session's core.
func (r *Router) sessionSigner() auth.Signer {
	if r.defersSigning() {
		return blankSigner{r.Signer.Public()}
	}
	return r.Signer
}

// outgoingRequests are those of one round, in the order of sending. Some are repeats, and so are signed already.
type outgoingRequests []outgoingRequest

type outgoingRequest struct {
	message.Send
	loop *loop
}

// sign fills in the blank signatures.
func (all outgoingRequests) sign(signer auth.Signer) {
	var short []*wire.Frame
	for _, q := range all {
		switch f := q.Frame; {
		case [auth.SignatureSize]byte(f.Signature) != blankSignature:
		case len(f.Raw()) <= maxSharing:
			f.Signature[0] = 1 // so that a repeat in this round is no longer blank
			short = append(short, f)
		default:
			copy(f.Signature, signer.Sign(f.Statement())) // a session's frame has no digest yet
		}
	}
	wire.SignTogether(short, signer.Sign)
}

// sendRequests signs and sends the requests of a round.
func (r *Router) sendRequests() {
	if r.defersSigning() {
		r.requests.sign(r.Signer)
	}
	for _, q := range r.requests {
		q.loop.transmit(q.Send)
	}
	clear(r.requests)
	r.requests = r.requests[:0]
}
