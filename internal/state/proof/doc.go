// Package proof makes and checks the proofs of verified reads. It is pure.
//
// A replica runs a machine's Read on a stable checkpoint and records the intervals of
// rows that it visits ([Record]). It proves each interval in the keyspace's partition and
// in the tree of changes. The verifier repeats the Read on the proven rows ([Proof.Verify]).
// A proof contains no result, and is rejected if the Read touches an unproven row [I17].
//
// [Freshness] decides whether a proven state is recent enough, and a [Lineage] derives the
// keys that certified it from the genesis. [Chain.Judge] says whether those keys speak for
// the keyspace, and which earlier keys the verifier must trust.
//
// Sources: docs/internals/protocol/proofs.md.
package proof
