package protocol

// Feature is behaviour that exists from some protocol version on. The constants below are the
// only place that says from which; all other code asks [Has]. A Feature is never stored or sent.
type Feature uint16

// versionShift places a feature's first version above its position in that version's list.
const versionShift = 8

// Base is what every version has.
const Base Feature = 0

// The features of version 2.
const (
	Directory       Feature = V2<<versionShift + iota // the directory, several groups and their control state
	Metering                                          // each keyspace has a usage row, and with it a quota and deletion in steps
	LargeOperations                                   // operators set the limits, and large deletes and leases end in steps
	PagedReads                                        // ranges, changes and a lease's keys are read in pages
	Sweeps                                            // compacted history is deleted without further writes
	LeaseOutages                                      // leases are extended after an outage, and empty ones wake an idle group
	SharedLogins                                      // a login works at every gateway
)

// The features of version 3.
const (
	ProposedUpgrades Feature = V3<<versionShift + iota // an upgrade is a proposal, and the policy carries the version
	PolicyChanges                                      // policies spread as differences, and groups need not confirm them
	TreeSpreading                                      // the directory spreads along a tree, and its downloads back off
	FlowControl                                        // large requests are announced first, and repeated messages back off
	PacedMoves                                         // moves keep to a copy rate, share their uploads and can be cancelled
	StepRetries                                        // learners have a deadline, and failed steps back off
	TaskQueue                                          // a keyspace's task waits while its group is busy
	AddressChanges                                     // one command changes the addresses of several nodes
	ClockRecovery                                      // sessions, leases and moves go on after all clocks were ahead
	Balancing                                          // groups report bytes and load, and nodes their disks
	History                                            // the directory records its changes
	Diagnostics                                        // nodes report their latencies and their traffic
	BackupRecords                                      // the directory records the last backup
	Restores                                           // single keyspaces are restored into a running cluster
	RevisionGaps                                       // a restore makes every keyspace skip revisions, and watches notice that
	OnlineRecovery                                     // nodes rebuild lost groups, and a recovery says whether it lost writes
	OwnerProofs                                        // a receipt proves that its group owned the keyspace
	Drops                                              // clients drop keyspaces, and a deletion finishes and frees its space by itself
	FastSweeps                                         // history and leased keys are deleted in batches, in key order
	RepeatedOutages                                    // a lease keeps its extension if another outage follows
	SignedLogins                                       // a password is checked without a write
	Splits                                             // shards have headers, and split and compact themselves
	Transactions                                       // transactions and snapshots span keyspaces
)

// The features of version 4.
const (
	StagedRestores   Feature = V4<<versionShift + iota // a restore keeps the old data until the new is complete
	SplitLeases                                        // a lease keeps its keys through splits, and parts may name leased keys
	DestroyedKeys                                      // a key that operators have declared destroyed stays out
	EndedLogins                                        // nodes that rebuild a group end its logins if writes may be lost
	ClosedEpochs                                       // they count no slot beyond the end of an epoch as lost
	SessionSweeps                                      // groups delete expired sessions by themselves, and limit those in new keyspaces
	SharedQuotas                                       // a quota covers the keyspaces of a pattern in all groups
	ShortRequests                                      // a request ends after a long scan, and its other operations are left out
	LightReads                                         // scans and reading transactions hold no writer up, and other readers take turns
	CheapPages                                         // a range may leave out its count, and scans skip long stretches of deleted keys
	AuditReports                                       // nodes say whether they keep an audit log
	UsefulSplits                                       // a shard whose bytes lie in one route does not split for its size
	FreshVotes                                         // votes for plans, disks and activations expire, and a command voids those for a plan
	LazyBoundaries                                     // a busy group defers checkpoints unless a member asks for them
	FairLocks                                          // waiters queue for locks and end abandoned ones, and an outage stops only those who need the lost group
	TentativeReplies                                   // replicas answer ordinary operations before they commit
	LoginExpiry                                        // operators limit how long a login lasts
)

// The features of version 5.
const (
	ChargedWork       Feature = V5<<versionShift + iota // the work that a request causes later is bounded and charged to its client key
	DistantGroups                                       // a group that answers over a slow link does not count as unreachable
	LinkReports                                         // nodes say which members of their groups they cannot reach
	SingleUseLogins                                     // a signed login works once, in one cluster
	ShortOutages                                        // a lease survives an outage of any length
	FairOrdering                                        // relayed requests wait for their client's share, and clients take turns at expensive batches
	DelegatedRequests                                   // a temporary key signs the requests of an operator
)

// The features of version 6.
const (
	ManySessions       Feature = V6<<versionShift + iota // the sessions of a key are bounded by bytes, and only idle ones are evicted
	AdmissionReports                                     // nodes say which limits their clients have reached
	ManyClients                                          // one command adds many client keys, only bytes limit their number, and routes carry only their changes
	InheritedPlacement                                   // a recovered cluster keeps capacities, drains and the settings that its genesis cannot name
	DurableRecovery                                      // a rebuilt group is founded once more members hold its state than may stop
	Convictions                                          // the directory records proven liars and takes their seats, and group 0 has to allow a key rotation
	Events                                               // replicas answer the reads of a custom machine's event log, also in the order
	ZoneOutages                                          // the nodes of a large zone can be evicted, and a step reorders seats so that primaries alternate between zones
	MachineVersions                                      // the policy and the record name a version of the machine's logic, which an upgrade raises
)

// The features of version 7.
const (
	BoundedExtensions  Feature = V7<<versionShift + iota // an outage extends a lease to a grace period after its end, and not by its TTL
	RestoredTimers                                       // a restore converts a service's timers to the target's clock
	FreedSpace                                           // at its quota, a machine first deletes what it can do without
	DecodedSizes                                         // a service refuses a request that would take too much memory
	Rollbacks                                            // a group whose states have differed makes its versions jump
	PromptHistory                                        // a shard follows a change of table-history without a write
	WideTransactions                                     // a transaction spans up to 256 keyspaces
	ReplacementRecords                                   // the directory records when operators last gave each node a new key
	FittedPages                                          // the size of a move's pages follows the rate of their acknowledgements
	TargetedPenalties                                    // an abandoned part costs its owner nothing on keys that it has only read, unless a writer waits for them
)

// The features of version 8. Versions 1 to 8 are frozen, so a new feature needs version 9.
const (
	KeptEvents       Feature = V8<<versionShift + iota // a service's events give way only at its own quota, if that makes room and no retention was set
	ExclusiveTurns                                     // a writer that has lost can claim a turn in which ordinary writes wait too
	OrderedShards                                      // a table may place routes by a hash that they carry, so that its shards are in key order
	HostDomains                                        // groups spread over hosts, and only operators move a node to another host
	SharedSignatures                                   // one signature covers the requests that a client sends together
	CountedDeletes                                     // a long range is counted in steps before it is deleted
	ShedTombstones                                     // a shard that is idle after a delete skips a revision, so that it can compact its tombstones
	ShortSteps                                         // the background steps of a delete and of a compaction are a quarter as large
	SizedCopies                                        // a copy starts only if it fits the disks, and the directory records what waits for room
	ShardLimits                                        // a shard accepts larger transactions than a keyspace while the limits have their defaults
	Logouts                                            // logins can be listed and ended, also while authentication is disabled
	TableHistories                                     // a table can have its own history, and a shard compacts in small steps
	RelayedClocks                                      // a coordinator relays the question for the members' clocks
	FoundingLogins                                     // a genesis may turn legacy-logins off
	Timestamps                                         // keyspaces record the times of their revisions, their splits and their restores, and a compare can ask whether a key is unchanged
)

// The features of version 9.
const (
	OriginVersions  Feature = V9<<versionShift + iota // a new group starts at the version that the directory records for it
	Grants                                            // a client key has rights for keyspaces and prefixes, among them create and admin
	TableRights                                       // the keys that define a table need admin, apart from its creation
	PrivatePolicies                                   // a confined key is sent only the digest of the list of clients
	BoundLogins                                       // a login works only with its secret
	Writers                                           // every version records its writer, and a key's history can be proven
	KeyspaceTimes                                     // all parts of a transaction date their writes with the same time
	Permanence                                        // a permanent keyspace keeps all its history
	SplitTimes                                        // a shard records when each of its ancestors split
	ShortOperations                                   // one operation passes few enough rows not to hold up other keyspaces
	RetainedEvents                                    // a service's events stay for their retention, also at a quota
)

// Since returns the first version that has the feature.
func (f Feature) Since() int { return max(Oldest, int(f>>versionShift)) }

// Has reports whether a version has a feature. Version 0, which is an unset field, counts as Oldest.
func Has(version int, f Feature) bool { return max(version, Oldest) >= f.Since() }

// Later returns the feature that needs the later version.
func Later(a, b Feature) Feature { return max(a, b) }
