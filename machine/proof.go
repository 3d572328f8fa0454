package machine

// ProofGuard is a Reader that decides who gets proofs. A verified read runs Read on a
// checkpoint, whose access rules may be outdated, and reveals every row that Read looks
// at. Without a guard, any client with the right to proofs can have any read proven.
//
// Replicas run the verified reads of a ProofGuard in the background, so its Read must
// be safe to call concurrently with its other methods.
type ProofGuard interface {
	Reader
	// MayProve judges a call on the replica's newest rows. It must be cheap and must not
	// write. The refusal, at most 1 KiB, is passed on to the client.
	MayProve(rows Rows, call Call) (refusal []byte, ok bool)
}

// ProvenRows are the Rows of a verified read, at the replica and at the verifier.
type ProvenRows interface {
	Rows
	// ForReceipt reports whether the proof is for a third party. A ProofGuard has approved
	// the call by then, so its Read may skip access checks that would reveal credentials.
	ForReceipt() bool
}
