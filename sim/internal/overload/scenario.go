package overload

import "time"

// Scenario is a load, the machines that serve it, and what happens to them.
type Scenario struct {
	Seed     uint64 // of the hosts' jitter
	Fleets   []Fleet
	Slowdown int           // multiplies all CPU times; 1 is the core of cpu.go
	Delay    time.Duration // of a frame, in one direction
	DiskByte time.Duration // that a disk needs to write a byte
	MaxLinks int           // of each node; 0 is the default of a node with 1 GiB
	Duration time.Duration // for which the hosts begin calls
	WarmUp   time.Duration // before which no write counts as Served

	// The disks take no writes for Stall, from StallAt on.
	StallAt, Stall time.Duration
	// At ReplaceAt a backup is killed, and at RestartAt all nodes. They are back after Outage. 0 is never.
	ReplaceAt, RestartAt, Outage time.Duration
}

// Fleet is some equal hosts. Each has one link to each node.
type Fleet struct {
	Hosts          int
	Keys, Networks int // which the hosts share; 0 is one for each
	StartAt        time.Duration
	Eager          bool // they repeat without a sign of loss and share no window, as the renewals of a lease with an unknown end do
	Operator       bool // their key is protected
	AmongFirst     bool // they have the keys and networks of the first fleet

	Callers   int           // of each host. A caller makes one write at a time.
	Think     time.Duration // between two writes of a caller
	Rate      int           // further writes of each host in a second, however many are under way
	LoadFrom  time.Duration // before which they make no writes
	Keyspaces int           // or shards, to which a host's writes go in turn; 0 is one
	Bytes     int           // of a write; 0 is 160
	Lease     time.Duration // each host keeps one with this TTL, and a watch; 0 is none

	Attack Attack
}

// Result is what has happened in a run.
type Result struct {
	Fleets []FleetResult

	// LongestIdle is the longest time in which no node did anything, although a call was under way.
	LongestIdle time.Duration
	// NodeIdle is the longest time in which one node did nothing, although it kept something waiting in that way.
	NodeIdle [waits]time.Duration
	// SlowestVote is the longest that a message of a correct replica has waited in a node's queue.
	SlowestVote time.Duration
}

// FleetResult is what has happened to the hosts of one fleet.
type FleetResult struct {
	Done, Failed int           // writes
	Served       int           // of those done, the ones that ended between WarmUp and Duration
	Slowest      time.Duration // of the served ones

	Wasteful   int // connections that a node has ranked so at any time
	TurnedAway int // connections that got no handshake, or no place
	Displaced  int // links that a node has closed for another
	Handshakes int // that the nodes have paid for

	Joined     int           // hosts that have had a quorum of links, and their lease
	LastJoin   time.Duration // from their start
	LostLeases int
	Holding    int           // hosts that have a lease in the end
	LeastLeft  time.Duration // of a lease's TTL when a renewal was answered
}
