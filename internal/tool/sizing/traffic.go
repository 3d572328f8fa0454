package sizing

// Bytes of a message beyond its keys and values, with a keyspace name of up to 14 bytes.
const (
	putBytes     = 14  // in a request
	requestBytes = 210 // which a client sends to every replica
	batchBytes   = 370 // of the votes on one batch that a replica sends to another
	digestBytes  = 32  // in those votes, for each request
	replyBytes   = 140 // from each replica, to a request or a read
	resultBytes  = 15  // in a reply, for each put
	readBytes    = 155
	eventBytes   = 70

	// Every replica sends the result of a read up to this size. One sends a larger result, and the others its hash.
	smallResultBytes = 512
)

// Operations counts what one group does in some time.
type Operations struct {
	Replicas             int
	KeyBytes, ValueBytes int

	Puts     float64
	Requests float64 // a client sends concurrent puts in one request, so at most Puts
	Batches  float64 // a group orders concurrent requests in one batch, so at most Requests
	Gets     float64
	Events   float64 // counted once for each gateway or client that watches the key
}

// Traffic is the bytes that those operations cause. Any replica may be the one that sends
// large results and events, so its figures include all of them.
type Traffic struct {
	ReplicaIn, ReplicaOut float64
	ClientsIn, ClientsOut float64
}

// Traffic leaves out the second replies of a lightly loaded group.
func (o Operations) Traffic() Traffic {
	n, size := float64(o.Replicas), float64(o.KeyBytes+o.ValueBytes)
	copies := 1.0
	if size <= smallResultBytes {
		copies = n
	}
	requests := o.Puts*(size+putBytes) + o.Requests*requestBytes + o.Gets*float64(o.KeyBytes+readBytes)
	votes := (n - 1) * (o.Batches*batchBytes + o.Requests*digestBytes)
	replies := (o.Requests+o.Gets)*replyBytes + o.Puts*resultBytes
	events := o.Events * (size + eventBytes)
	return Traffic{
		ReplicaIn:  requests + votes,
		ReplicaOut: votes + replies + o.Gets*size + events,
		ClientsIn:  n*replies + copies*o.Gets*size + events,
		ClientsOut: n * requests,
	}
}
