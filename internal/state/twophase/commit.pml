/*
 * A model of transactions across keyspaces, for the Spin model checker. `make model` checks it,
 * and docs/internals/protocol/transactions.md says what it leaves out.
 *
 * The inlines with capital initials are the rules, and follow the methods of Ledger with the same
 * names. Each step of a keyspace is a slot of its group. Macros select a configuration:
 *
 *   N=2, N=3   the number of keyspaces; 0 is the coordinator
 *   HONEST     the client follows the protocol, and must be right about the outcome; otherwise it
 *              sends any part or Cancel at any time and any number of times
 *   LIARS      notices need f+1 statements in a group of four with one liar; otherwise they take
 *              effect in one step, as they do within one group
 *   EVENT      one keyspace moves, splits, or gets a new epoch
 *   READERS    ordinary reads and a snapshot run beside the transaction
 *   FENCES     protocol 4: a lock may be urged and an ID fenced at any time
 *   URGED      each part is urged as it is prepared; that has the same steps in fewer states,
 *              because an urgent notice may always arrive as the ordinary one
 *   WAITER     an operation that waits must end any lock while agreed time stands still
 *   SECOND     a second transaction writes the same keys, with the keyspaces in reverse order; all
 *              compares hold, and the second is not cancelled and stays within its deadline
 *   LOCKFREE   the snapshot of READERS is a transaction that reads without locks
 *   TIMES      protocol 9: votes and decisions carry a time, and a reader reads every keyspace at a
 *              past time T; a time is one bit, which says whether it is T or later
 *   BUG_...    plants a bug; EXPECT then names the only property that is checked
 */

mtype = { I20, Knowledge, I21Read, I21Snapshot, I21Order, I22, Waiter, WholePast, TimeOrder };

#ifndef EXPECT
#define EXPECT 0
#endif

#define require(property, condition) if \
	:: !(condition) && (EXPECT == 0 || EXPECT == property) -> printf("violates "); printf(#property); printf("\n"); assert(false) \
	:: else \
	fi

/* Kind */
#define VoteThen   0
#define VoteElse   1
#define Finished   2
#define CommitThen 3
#define CommitElse 4
#define AbortKind  5
#define Ask        6
#define UrgeThen   7
#define UrgeElse   8
#define FenceKind  9
#define Fenced     10
#define Stalled    11
#ifdef FENCES
#define Kinds      12
#else
#define Kinds      7
#endif
#define urges(kind)         ((kind) == UrgeThen || (kind) == UrgeElse)
#define decides(kind)       ((kind) >= CommitThen && (kind) <= AbortKind)
#define toCoordinator(kind) ((kind) <= Finished || urges(kind) || (kind) == Fenced)
/* How a group that still runs protocol 3 reads a notice. */
#define plain(kind) (urges(kind) -> (kind) - UrgeThen : ((kind) == FenceKind || (kind) == Stalled -> Ask : ((kind) == Fenced -> Finished : (kind))))

/* Outcome */
#define Unknown       0
#define Aborted       1
#define CommittedThen 2
#define CommittedElse 3
#define committed(holds) ((holds) -> CommittedThen : CommittedElse)
#define decision(o)      ((o) == CommittedThen -> CommitThen : ((o) == CommittedElse -> CommitElse : AbortKind))
#define outcomeOf(kind)  ((kind) == AbortKind -> Aborted : committed((kind) == CommitThen))

/* stage */
#define NoRecord   0
#define Voting     1
#define Collecting 2
#define Announcing 3

/* Agreed time. That of each group advances by itself. */
#define InWindow      0
#define PastDeadline  1
#define PastRetention 2

/* What happens to the keyspace `subject`. */
#define Nothing  0
#define Copying  1 /* the source serves it, and the target lacks its rows */
#define Frozen   2 /* nobody serves it */
#define Draining 3 /* a split waits for its locks */
#define Switched 4 /* it is a pointer, and its keys are in a child */
#define Ended    5

typedef Ledger {
	byte stage, heard, outcome, time;
	bit holds, urged;
	bit fenced;            /* the outcome is a fence, which has no retention */
	bit term;              /* the group and epoch that serve it; seat `term` is the liar */
#ifdef LIARS
	bit tallied;           /* the term of the tallies */
	byte seats[N * Kinds]; /* by peer and kind, those that have stated the notice */
#endif
	/*
	 * By recipient, the kinds that a correct member has ever sent or could have sent. Any of them
	 * may arrive at any later time, repeatedly or never.
	 */
	short said[N];
	byte applied;          /* the branch that its keys show, or Unknown */
#ifdef TIMES
	bit agreed, used;      /* its agreed time, and the latest that it has used */
	bit carries;           /* the time of its vote or, at the coordinator, the latest of the votes so far */
	bit dated;             /* the time of the part's writes */
	bit read, saw;         /* the reader has been here, and has seen those writes */
#endif
};

/* Each transaction has times of its own, which covers every order of the deadlines. */
typedef Transaction {
	Ledger ledgers[N];
	byte learned;  /* the outcome that the client has been given or has inferred */
	byte votes[N]; /* what the client has seen of each part: its vote as an outcome, or Aborted for a refusal */
	bit cancels;
	bit second;    /* some keyspace has applied it after the other transaction */
};

/* Each process works for the transaction tx. */
#ifdef SECOND
#define Transactions 2
#define own          txns[tx]
#define rival(k)     txns[1 - tx].ledgers[N - 1 - (k)]
#define taken(k)     (rival(k).stage == Voting || rival(k).stage == Collecting)
#define overtaken(k) (rival(k).applied != Unknown)
#else
#define Transactions 1
#define own          txns[0]
#define taken(k)     false
#define overtaken(k) false
#endif
#define ks        own.ledgers
#define known     own.learned
#define vote      own.votes
#define cancelled own.cancels

Transaction txns[Transactions];
byte event, subject, targetTime;
byte visible; /* the transactions whose writes some read has returned */
bit settled;  /* see settle */

/* Scratch variables, outside the state. Inlines get these in place of expressions, which Spin would expand twice. */
hidden byte i, notice, ending, peer, question, reply, admitted, result, round, at, from, what, seat;

#define mask(n)      (1 << (n))
#define peers(k)     ((k) == 0 -> mask(N) - 2 : 1)
#define isPeer(k, p) ((peers(k) & mask(p)) != 0)
#define awaits(k, p) (ks[k].stage != NoRecord && isPeer(k, p) && !(ks[k].heard & mask(p)))
#define locked(k)    (ks[k].stage == Voting || ks[k].stage == Collecting)
#define is(k, e)     (subject == (k) && event == (e))
#define served(k)    (!is(k, Frozen))
#define hasSaid(k, p, kind) ((ks[k].said[p] & mask(kind)) != 0)

#define says(k) (ks[k].stage == Collecting -> (ks[k].urged -> FenceKind : Ask) : \
	(ks[k].stage == Announcing -> decision(committed(ks[k].holds)) : (ks[k].urged -> UrgeThen : VoteThen) + !ks[k].holds))

#define wants(k, p, kind) (ks[k].stage == Collecting && urges(kind) && !ks[k].urged || awaits(k, p) && \
	(ks[k].stage == Voting -> decides(kind) || (kind) == Stalled : (ks[k].stage == Collecting -> toCoordinator(kind) : (kind) == Finished)))

#if defined(BUG_FENCE_AFTER_DEADLINE)
#define mayFence(k) (ks[k].stage == NoRecord && ks[k].outcome == Unknown)
#elif defined(BUG_FENCE_OVER_RECORD)
#define mayFence(k) (ks[k].outcome == Unknown && ks[k].time == InWindow)
#else
#define mayFence(k) (ks[k].stage == NoRecord && ks[k].outcome == Unknown && ks[k].time == InWindow)
#endif

#ifdef BUG_E28_OWN_CLOCK
#define over(k) true /* a member's clock may be past the deadline at any agreed time */
#else
#define over(k) (ks[k].time > InWindow || ks[k].outcome != Unknown)
#endif

#ifdef BUG_E24_LATE_PREPARE
#define inWindow(k) true
#else
#define inWindow(k) (ks[k].time == InWindow)
#endif

#define refuses(k) (!inWindow(k) || ks[k].stage != NoRecord || ks[k].outcome != Unknown || taken(k) || is(k, Draining) || is(k, Switched))

#if defined(BUG_E29_EXPIRE_EARLY)
#define expired(k) true
#elif defined(BUG_FENCE_EXPIRES_EARLY)
#define expired(k) (ks[k].fenced || ks[k].time == PastRetention)
#else
#define expired(k) (ks[k].time >= (ks[k].fenced -> PastDeadline : PastRetention))
#endif

#ifdef BUG_E16_SWITCH_WITH_LOCK
#define drained(k) true
#else
#define drained(k) (!locked(k))
#endif

inline say(k, p, kind) { ks[k].said[p] = ks[k].said[p] | mask(kind) | mask(plain(kind)) }

inline tell(k, kind) {
	for (i : 0 .. N - 1) {
		if
		:: isPeer(k, i) && !settled -> say(k, i, kind)
		:: else
		fi
	}
}

inline forgetTallies(k, first, last) {
#ifdef LIARS
	for (i : (first) * Kinds .. (last) * Kinds + Kinds - 1) { ks[k].seats[i] = 0 }
#endif
	skip
}

inline hear(k, p) {
	ks[k].heard = ks[k].heard | mask(p);
	forgetTallies(k, p, p)
}

#ifdef TIMES
#define keyspaceTime(k) (ks[k].agreed || ks[k].used)

/* A notice has the time that its sender's record has, which no longer changes once it is said. */
inline date(k) {
#ifdef BUG_PART_TAKES_OWN_TIME
	ks[k].dated = keyspaceTime(k);
#else
	ks[k].dated = ks[0].carries;
#endif
#ifndef BUG_DECISION_RAISES_NO_TIME
	ks[k].used = ks[k].used || ks[k].dated;
#endif
	skip
}
#endif

inline release(k, o) {
	if
	:: o != Aborted && !is(k, Switched) -> /* nobody reads what is written to a pointer */
		require(I20, ks[k].applied == Unknown);
		own.second = own.second || overtaken(k);
#ifdef SECOND
		require(I21Order, !txns[0].second || !txns[1].second);
#endif
#ifdef TIMES
		date(k);
#endif
		ks[k].applied = o
	:: else
	fi
}

inline close(k, o) {
	ks[k].outcome = o;
	ks[k].urged = 0;
	ks[k].stage = NoRecord;
	ks[k].heard = 0;
	ks[k].holds = 0;
#ifdef LIARS
	ks[k].tallied = 0;
#endif
	forgetTallies(k, 0, N - 1)
}

/* The rules. */

inline Urge(k) {
	printf("%d: Urge\n", k);
	ks[k].urged = true;
	notice = says(k);
	tell(k, notice)
}

/* Review may urge a part. Apart from that, it and Excuse only choose which parts are refused. */
inline Review(k) { Urge(k) }

inline Excuse(k) { printf("%d: Excuse\n", k) }

inline Fence(k) {
	printf("%d: Fence\n", k);
	ks[k].outcome = Aborted;
	ks[k].fenced = true;
	notice = (k == 0 -> AbortKind : Fenced);
	tell(k, notice)
}

inline Prepare(k, compares) {
	printf("%d: Prepare, holds %d\n", k, compares);
	ks[k].stage = (k == 0 -> Collecting : Voting);
	ks[k].holds = compares;
#ifdef TIMES
	ks[k].carries = keyspaceTime(k);
#endif
	notice = says(k);
	tell(k, notice)
}

inline Commit(k) {
	printf("%d: Commit\n", k);
	ending = committed(ks[k].holds);
	release(k, ending);
	ks[k].stage = Announcing;
	ks[k].urged = 0;
	ks[k].heard = 0;
	notice = says(k);
	tell(k, notice);
#ifdef BUG_E29_CLOSE_EARLY
	close(k, ending)
#endif
}

inline Abort(k) {
	printf("%d: Abort\n", k);
	close(k, Aborted);
	tell(k, AbortKind)
}

inline Count(k, p, kind) {
	printf("%d: Count the vote of %d\n", k, p);
	ks[k].holds = ks[k].holds && plain(kind) == VoteThen;
#if defined(TIMES) && !defined(BUG_DECISION_IGNORES_VOTES)
	ks[k].carries = ks[k].carries || ks[p].carries;
#endif
	hear(k, p);
	if
	:: ks[k].heard == peers(k) -> Commit(k)
	:: else
	fi
}

inline Resolve(k, o) {
	printf("%d: Resolve with outcome %d\n", k, o);
	release(k, o);
	close(k, o);
	if
	:: o != Aborted -> tell(k, Finished)
	:: else
	fi
}

inline Finish(k, p) {
	printf("%d: Finish %d\n", k, p);
	hear(k, p);
	if
	:: ks[k].heard == peers(k) -> ending = committed(ks[k].holds); close(k, ending)
	:: else
	fi
}

inline deliver(k, p, kind) {
	if
	:: ks[k].stage == Voting && kind == Stalled -> Excuse(k)
	:: ks[k].stage == Voting && kind != Stalled -> ending = outcomeOf(kind); Resolve(k, ending)
	:: ks[k].stage == Announcing -> Finish(k, p)
	:: ks[k].stage == Collecting && plain(kind) == Finished -> Abort(k)
	:: else ->
		Count(k, p, kind);
		if
#ifndef BUG_COORDINATOR_IGNORES_URGING
		:: urges(kind) && ks[k].stage == Collecting -> Urge(k)
#endif
		:: else
		fi
	fi
}

#define tally(k, p, kind) ks[k].seats[(p) * Kinds + (kind)]

inline Witness(k, p, kind, by) {
#ifdef LIARS
	printf("%d: Witness kind %d of %d, by seat %d\n", k, kind, p, by);
#ifndef BUG_E26_KEEP_STATEMENTS
	if
	:: ks[k].tallied != ks[k].term -> ks[k].tallied = ks[k].term; forgetTallies(k, 0, N - 1)
	:: else
	fi;
#endif
	tally(k, p, kind) = tally(k, p, kind) | mask(by);
	if
	:: tally(k, p, kind) != mask(by) -> deliver(k, p, kind) /* two seats are f+1 */
	:: else
	fi
#else
	deliver(k, p, kind)
#endif
}

/* Cancel sets result. */
inline Cancel() {
	printf("0: Cancel\n");
	if
	:: ks[0].stage == Announcing -> result = committed(ks[0].holds)
	:: ks[0].stage == Collecting -> Abort(0); result = Aborted
	:: else ->
		if
		:: ks[0].outcome != Unknown -> result = ks[0].outcome
#ifdef FENCES /* a client at its bound gets no outcome and changes nothing, like one that does not cancel */
		:: ks[0].outcome == Unknown && ks[0].time == InWindow -> Fence(0); result = Aborted
#else
		:: ks[0].outcome == Unknown && ks[0].time == InWindow -> ks[0].outcome = Aborted; tell(0, AbortKind); result = Aborted
#endif
		:: ks[0].outcome == Unknown && ks[0].time == PastDeadline -> result = Aborted
		:: else -> result = Unknown
		fi
	fi
}

/* Answer sets reply, which is Kinds if there is none. */
inline Answer(k, p, kind) {
	reply = Kinds;
	if
	:: plain(kind) == Finished || kind == AbortKind || kind == Stalled
	:: else ->
		if
		:: ks[k].stage == Voting && plain(kind) == Ask || ks[k].stage == Announcing && toCoordinator(kind) -> reply = says(k)
		:: ks[k].stage == NoRecord && over(k) -> reply = (toCoordinator(kind) -> decision(ks[k].outcome) : (kind == FenceKind -> Fenced : Finished))
#ifdef FENCES
		:: ks[k].stage == Collecting && toCoordinator(kind) && !awaits(k, p) -> reply = Stalled
#endif
#ifdef BUG_FENCED_BEFORE_STORED
		:: mayFence(k) && kind == FenceKind -> reply = Fenced
#endif
		:: else
		fi
	fi;
	if
	:: reply != Kinds -> say(k, p, reply)
	:: else
	fi
}

inline Expire(k) {
	printf("%d: Expire\n", k);
	ks[k].outcome = Unknown;
	ks[k].fenced = 0
}

/* Admit sets admitted for a read. The child of a split has no locks. */
inline Admit(k) {
#ifdef BUG_E30_READ_PAST_LOCK
	admitted = true
#else
	admitted = !locked(k) && !taken(k) || is(k, Switched)
#endif
}

/* The environment. */

/*
 * endSlot follows every change of a keyspace. A liar can ask any question, and a member that lags
 * can stay at this state for any time, so every answer that the state gives may arrive from now on.
 */
inline endSlot(k) {
	for (peer : 0 .. N - 1) {
		if
		:: isPeer(k, peer) && served(k) -> for (question : 0 .. Kinds - 1) { Answer(k, peer, question) }
		:: else
		fi
	}
	skip
}

inline learn(o) {
	printf("client: knows outcome %d\n", o);
	require(Knowledge, known == Unknown || known == o);
	known = o
}

#ifdef HONEST
/* Its session executes each part at most once. It stops when it knows the outcome, except to release locks. */
#define mayPrepare(k) (vote[k] == Unknown)
#define mayCancel     (known <= Aborted)
#else
#define mayPrepare(k) true
#define mayCancel     true
#endif

inline takePart(k, compares) {
	Prepare(k, compares);
#ifdef URGED
	Review(k);
#endif
#ifdef HONEST
	vote[k] = committed(compares);
#endif
	endSlot(k)
}

proctype keyspace(byte tx, k) provided (!settled) {
end:	do
	:: d_step { served(k) && mayPrepare(k) && !refuses(k) -> takePart(k, true) }
#ifndef SECOND
	:: d_step { served(k) && mayPrepare(k) && !refuses(k) -> takePart(k, false) }
#endif
#ifdef FENCES
	/* A fence needs no notice here, so safety does not rest on how its statements are counted. */
	:: d_step { served(k) && mayFence(k) -> Fence(k); endSlot(k) }
	:: d_step { served(k) && locked(k) && !ks[k].urged -> Urge(k); endSlot(k) }
#endif
#ifdef HONEST
	/* Any part can be refused, for example because another transaction holds a lock. */
	:: d_step { served(k) && mayPrepare(k) -> printf("%d: refuses\n", k); vote[k] = Aborted; learn(Aborted) }
#endif
	:: d_step { tx == 0 && ks[k].time < PastRetention -> ks[k].time++; printf("%d: time %d\n", k, ks[k].time); endSlot(k) }
	:: d_step { served(k) && ks[k].outcome != Unknown && expired(k) -> Expire(k); endSlot(k) }
#ifdef BUG_E27_PARTICIPANT_TIMEOUT
	:: d_step { ks[k].stage == Voting && ks[k].time > InWindow -> Resolve(k, Aborted); endSlot(k) }
#endif
#ifdef BUG_COORDINATOR_TIMEOUT
	:: d_step { ks[k].stage == Collecting && ks[k].time > InWindow -> Abort(k); endSlot(k) }
#endif
	od
}

proctype client(byte tx) provided (!settled) {
end:	do
	:: d_step {
		tx == 0 && served(0) && mayCancel ->
		Cancel();
		if
		:: result != Unknown -> learn(result)
		:: else
		fi;
#ifdef HONEST
		cancelled = true;
#endif
		endSlot(0)
	}
#ifdef HONEST
	/* It returns once every part is accepted, unless it has sent Cancel. */
	:: d_step {
		known == Unknown && !cancelled && vote[0] > Aborted && vote[1] > Aborted && vote[N - 1] > Aborted ->
		learn(committed(vote[0] == CommittedThen && vote[1] == CommittedThen && vote[N - 1] == CommittedThen))
	}
#endif
	od
}

/*
 * A correct member states a notice that f+1 members have sent, so a correct one has said it. The
 * liar states anything. The fourth seat is left out, because it is like the third.
 */
proctype statement(byte tx, k, p, kind, by) provided (!settled) {
end:	do
	:: d_step {
#ifdef LIARS
		served(k) && wants(k, p, kind) && (hasSaid(p, k, kind) || by == ks[k].term) ->
#else
		served(k) && wants(k, p, kind) && hasSaid(p, k, kind) ->
#endif
		Witness(k, p, kind, by);
		endSlot(k)
	}
	od
}

/* The target's Call.Time is at least the source's. */
inline open() {
	printf("%d: opens at the target\n", subject);
#ifdef BUG_MOVE_LOWERS_TIME
	ks[subject].time = targetTime;
#else
	ks[subject].time = (targetTime > ks[subject].time -> targetTime : ks[subject].time);
#endif
	ks[subject].term = 1;
	event = Ended;
	targetTime = 0
}

#ifdef EVENT
proctype operator(byte tx, k) provided (!settled) {
end:	do
	:: d_step { event == Nothing -> printf("%d: new epoch\n", k); subject = k; event = Ended; ks[k].term = 1 }

	:: d_step { event == Nothing -> printf("%d: a move begins\n", k); subject = k; event = Copying }
	:: d_step { is(k, Copying) -> printf("%d: freezes\n", k); event = Frozen }
	:: d_step { (is(k, Copying) || is(k, Frozen)) && targetTime < PastRetention -> targetTime++ }
	:: d_step { is(k, Frozen) -> open(); endSlot(k) }
	:: d_step { is(k, Frozen) -> printf("%d: the move aborts\n", k); event = Ended; targetTime = 0; endSlot(k) }
#ifdef BUG_E26_ANSWER_BEFORE_OPEN
	:: d_step {
		is(k, Copying) && targetTime > InWindow ->
		printf("%d: the target answers without rows\n", k);
		notice = (k == 0 -> AbortKind : Finished);
		tell(k, notice);
		skip
	}
#endif

	:: d_step { event == Nothing -> printf("%d: a split drains\n", k); subject = k; event = Draining }
	:: d_step { is(k, Draining) && drained(k) -> printf("%d: the split switches\n", k); event = Switched }
	:: d_step { is(k, Draining) -> printf("%d: the split is abandoned\n", k); event = Ended }
	od
}
#endif

#ifdef READERS
/* These are sets of transactions. Once its client or a reader has seen a commit, every later read must. */
#define mustShow (visible | (known > Aborted) | (txns[Transactions - 1].learned > Aborted) << (Transactions - 1))
#define shows(k) ((ks[k].applied != Unknown) | overtaken(k) << 1)
#define everyone (mask(N) - 1)

/* Each keyspace has one key. The transaction that it applies first creates that, and the other deletes it. */
#define revision(set) (((set) & 1) + ((set) >> 1))
#define exists(set)   (revision(set) == 1)

#ifdef BUG_MISSING_KEY_UNCHECKED
#define lastWrite(k) (exists(shows(k)) -> revision(shows(k)) : 0)
#else
#define lastWrite(k) revision(shows(k))
#endif

#ifdef LOCKFREE
#define changed(k) (lastWrite(k) > revision(first[k]))
#else
#define changed(k) (revision(shows(k)) != revision(first[k]))
#endif

byte pass, done; /* of the snapshot: its round from 1, and the shards read in it */
byte first[N];   /* what each has shown in the first round */
byte due;        /* what the snapshot had to show when it began */

inline endSnapshot() {
	for (i : 0 .. N - 1) { first[i] = 0 }
	pass = 0; done = 0; due = 0
}

inline endPass() {
	done = 0;
#ifdef BUG_E32_ONE_ROUND
	pass++;
#endif
	pass++;
	if
	:: pass > 2 ->
		printf("snapshot: ends\n");
		for (i : 0 .. N - 1) { require(I21Snapshot, exists(first[i]) == exists(first[0]) && (due & ~first[i]) == 0) }
		visible = visible | first[0];
		endSnapshot()
	:: else
	fi
}

proctype reader(byte tx, k) provided (!settled) {
end:	do
	:: d_step {
		served(k) ->
		Admit(k);
		if
		:: admitted -> printf("%d: a read sees %d\n", k, shows(k)); require(I21Read, (mustShow & ~shows(k)) == 0); visible = visible | shows(k)
		:: else
		fi
	}
	:: d_step { k == 0 && pass == 0 -> printf("snapshot: begins\n"); pass = 1; due = mustShow }
	:: d_step {
		served(k) && pass > 0 && !(done & mask(k)) ->
		Admit(k);
		if
		:: !admitted
		:: admitted && pass == 2 && changed(k) -> endSnapshot()
		:: else ->
			printf("%d: the snapshot sees %d\n", k, shows(k));
			done = done | mask(k);
			first[k] = (pass == 1 -> shows(k) : first[k]);
			if
			:: done == everyone -> endPass()
			:: else
			fi
		fi
	}
	od
}
#endif

#ifdef TIMES
#ifdef BUG_PAST_READ_BY_HOST_CLOCK
#define reached(k) true
#else
#define reached(k) ks[k].agreed
#endif

/* AdmitPast. The child of a split has no locks. */
#ifdef BUG_PAST_READ_IGNORES_VOTES
#define admitsPast(k) true
#else
#define admitsPast(k) (!locked(k) || ks[k].carries || is(k, Switched))
#endif

#define showsPast(k) (ks[k].applied != Unknown && !ks[k].dated)

proctype pastReader(byte tx, k) provided (!settled) {
end:	do
	:: d_step { !ks[k].agreed -> printf("%d: agreed time reaches T\n", k); ks[k].agreed = true }
	:: d_step {
		served(k) && reached(k) && admitsPast(k) && !ks[k].read ->
		printf("%d: the read at T sees %d\n", k, showsPast(k));
		ks[k].read = true;
		ks[k].saw = showsPast(k);
		for (i : 0 .. N - 1) { require(WholePast, !ks[i].read || ks[i].saw == ks[k].saw) }
		skip
	}
	/* An ordinary write replaces the part's, and takes the keyspace's time. */
	:: d_step { served(k) && ks[k].applied != Unknown -> require(TimeOrder, keyspaceTime(k) || !ks[k].dated) }
	od
}
#endif

/* repeat is one pass of every repeater, with the answers. If late, the clocks have passed the deadline. */
inline repeat(late) {
	for (from : 0 .. N - 1) {
		for (at : 0 .. N - 1) { ks[from].said[at] = 0 }
	}
	for (from : 0 .. N - 1) {
		for (at : 0 .. N - 1) {
			if
			:: awaits(from, at) ->
				notice = says(from);
				say(from, at, notice);
				Answer(at, from, notice);
#ifndef BUG_IDLE_GROUP_ORDERS_NOTHING
				if
				:: late && reply == Kinds && ks[at].time == InWindow -> ks[at].time = PastDeadline
				:: else
				fi
#endif
			:: else
			fi
		}
	}
}

/* state has the correct members state what they have received. */
inline state() {
	for (from : 0 .. N - 1) {
		for (at : 0 .. N - 1) {
			what = 0;
			do
			:: ks[from].said[at] >> what == 0 -> break
			:: else ->
#ifdef FENCES
				if
				:: hasSaid(from, at, what) && (urges(what) || what == FenceKind) && mayFence(at) -> Fence(at)
				:: else
				fi;
#endif
				for (seat : 0 .. 2) {
					if
					:: seat != ks[at].term && hasSaid(from, at, what) && wants(at, from, what) -> Witness(at, from, what, seat)
					:: else
					fi
				}
				what++
			od;
			skip
		}
	}
}

/*
 * settle can follow every state. The client and the liars stop, the clocks pass the deadline, a
 * frozen move opens, and every notice is lost except for repetitions and their answers. Three
 * rounds of those must end every lock and close every record, with one outcome everywhere.
 */
inline settle() {
	printf("settles\n");
	settled = true;
	if
	:: event == Frozen -> open()
	:: else
	fi;
	for (tx : 0 .. Transactions - 1) {
		for (round : 1 .. 3) { repeat(true); state() }
		for (at : 0 .. N - 1) { require(I22, ks[at].stage == NoRecord) }
		for (at : 0 .. N - 1) {
			require(I20, ks[at].applied == ks[0].applied);
			require(Knowledge, known == Unknown || ks[at].applied == (known == Aborted -> Unknown : known))
		}
	}
	skip
}

#ifdef WAITER
/* This is like settle, but no deadline passes. Four rounds must end the lock that an operation waits for. */
proctype waiter(byte tx, k) provided (!settled) {
end:	d_step {
		locked(k) && ks[k].urged && event != Frozen ->
		printf("%d: an operation waits\n", k);
		settled = true;
		for (round : 1 .. 4) { repeat(false); state() }
		require(Waiter, !locked(k));
		skip
	}
}
#endif

#ifdef LIARS
#define Seats 3
#else
#define Seats 1
#endif

init {
	byte tx, k, n, by;
	atomic {
		for (k : 0 .. N - 1) {
#ifdef EVENT
			run operator(0, k);
#endif
#ifdef READERS
			run reader(0, k);
#endif
#ifdef WAITER
			run waiter(0, k);
#endif
#ifdef TIMES
			run pastReader(0, k);
#endif
			skip
		}
		for (tx : 0 .. Transactions - 1) {
			run client(tx);
			for (k : 0 .. N - 1) { run keyspace(tx, k) }
			for (k : 1 .. N - 1) {
				for (n : 0 .. Kinds - 1) {
					for (by : 0 .. Seats - 1) {
						if
						:: toCoordinator(n) -> run statement(tx, 0, k, n, by)
						:: decides(n) -> run statement(tx, k, 0, n, by)
						:: else
						fi
					}
				}
			}
			skip; /* a loop cannot end in a d_step */
			d_step { for (at : 0 .. N - 1) { endSlot(at) }; skip }
		}
		skip
	}
end:	d_step { !settled -> settle() }
}
