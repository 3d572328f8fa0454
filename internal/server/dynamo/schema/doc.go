// Package schema says how one DynamoDB table is stored in one Tagma table, whose route separator is "/".
//
//	Row          Key                                          Value
//	Schema       m/                                           a [Table], as JSON
//	Cut          m/, a stream's ID, a name such as "begin"    a [Cut]
//	Generations  m/INDEXGENgenerations                        a [Cut]; see [IndexGenerationsRow]
//	Item         i H P / S                                    the item; see package attr
//	Index entry  x ID H P / S, then SHA-256 of the item's key  the key of the item's row
//	Token        t, the token's hash, /                       a digest of the request, and the time
//	Fence        f, a number, /                               a Table's Version
//	Task         w, the task's name, /, "lock" or "position"  who runs a background task, and how far it is
//
// P is the partition key in base64url, which has no slash, so a partition is a route. H is a hash of the
// partition key, which divides a scan into equal segments. S is the sort key in an encoding that keeps its order,
// and ID is an index's [Index.ID]. For an index, P and S come from the attributes of its own key.
//
// In formats 1 and 3, H is six hex digits. In format 2 it is a colon and 16 hex digits, as is a fence's number. An ordered
// table (package shard) places the row by those digits, so a scan reads one shard after the other.
//
// All of this is a stored format. The package does no I/O.
package schema
