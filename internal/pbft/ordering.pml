/*
 * A model of ordering, view change and tentative replies for the Spin model checker. `make model`
 * checks it, and docs/internals/protocol/view-change.md says what it leaves out.
 *
 *   SLOTS=1, SLOTS=2   the number of slots
 *   VIEWS=n            the views are 0 to n-1
 *   SIX                the group has six replicas instead of four
 *   BUG_...            plants a bug; EXPECT then names the only property that is checked
 *
 * The group has a liar, and the others are correct. The inlines with capital initials are a correct
 * replica's steps, and name the code that they follow. These reductions make an exhaustive search
 * possible. Each keeps or adds behaviour; that is argued here, and not checked by Spin.
 *
 * 1. A message that was sent may arrive at any later time, repeatedly or never. So there are no
 *    links, and a slot counts as executed or accepted as soon as enough messages exist.
 *    This also covers replicas that stop, however many.
 * 2. The liar has signed everything, and holds every certificate that can be formed. A quorum
 *    therefore needs two correct replicas, or three in a group of six.
 * 3. A PrePrepare and a Prepare are both a vote, and any valid proposal or NewView is on offer to
 *    each replica. This covers a correct and a lying primary in every view.
 * 4. A replica never returns to a view once its ViewChange is out [D2], and its votes and
 *    certificates need no message of a higher view. So the views run one after the other.
 * 5. Within a view, others affect a replica's votes only by raising D, which here may rise at any
 *    time, and its certificates only by voting. So the replicas vote in turn and then certify in
 *    turn. In both turns a replica may crash any number of times.
 * 6. The correct replicas are interchangeable, as are the batches A and B of a slot.
 *
 * A replica executes a slot, tentatively or not, only after committed slots. Given I1, a result
 * thus follows from the slot's batch, which stands for it in replies.
 */

mtype = { I1, I5, I6 };

#ifndef EXPECT
#define EXPECT 0
#endif

#define require(property, condition) if \
	:: !(condition) && (EXPECT == 0 || EXPECT == property) -> printf("violates "); printf(#property); printf("\n"); assert(false) \
	:: else \
	fi

#ifdef SIX
#define Correct 5
#else
#define Correct 3
#endif

#if defined(SIX) && !defined(BUG_QUORUM_OF_THREE)
#define Quorum  4
#else
#define Quorum  3
#endif

#define Liars   1
#define Weak    2
#define Window  1 /* W; a larger one acts like a higher D */

/* Batches, and sets of them. */
#define None 0
#define A    1
#define B    2
#define Null 3
#define letter(d)      ((d) == None -> '-' : ((d) == Null -> '0' : 'A' + (d) - A))
#define only(d)        (1 << (d))
#define has(set, d)    (((set) >> (d)) & 1)
#define sizeOf(set)    (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4))
#define atMostOne(set) (((set) & ((set) - 1)) == 0)

/* A prepared certificate, or None. Its rank is its view + 1. */
#define certificate(v, d) (4 * ((v) + 1) + (d))
#define rankOf(c)         ((c) / 4)
#define batchOf(c)        ((c) % 4)

/* A NewView has a batch for each slot, or None where the primary may propose. */
#define newViewOf(first, second) ((first) + 4 * (second))
#define fixed(s)                 ((newView >> (2 * (s))) & 3)

/* The state of a log record. */
#define Absent   0
#define Appended 1
#define Synced   2

typedef Slot {
	byte votedOnce;        /* batches with a correct replica's vote in this view */
#if Quorum == 4
	byte votedTwice;
#endif
	byte prepared[VIEWS];  /* batches with a quorum of votes, and so with a certificate */
	byte held[Correct];    /* each replica's synced certificate of the highest view */
	byte replied[Correct]; /* batches of its tentative replies that name this view */
	byte executed;         /* batches that a correct replica may have executed for good */
	byte accepted;         /* batches whose result the client may have accepted */

	/* Of the replica whose turn it is: */
	byte signedFor;        /* batches that it has voted for in this view, whether it remembers or not */
	byte voteRecord;
	byte unsynced;         /* the batch of a certificate that is not yet synced */
}

Slot slot[SLOTS];
byte view;
int validNewViews;

/* The replica whose turn it is. Its mark is D. Both mark and abstain count slots from 1. */
byte self, newView, newViewRecord, mark, abstain;

/* Scratch variables, outside the state. */
hidden byte i, j, k, batch, senders, best, shown, commits, tentative, finals, choices[2];

#ifdef BUG_VOTE_BEFORE_NEW_VIEW_SYNC
#define canVote (newViewRecord != Absent)
#else
#define canVote (view == 0 || newViewRecord == Synced) /* [D2] */
#endif

#ifdef BUG_VOTE_BEYOND_WINDOW
#define voteLimit SLOTS
#else
#define voteLimit (mark + Window) /* [D3] */
#endif

#ifdef BUG_LOWEST_CERTIFICATE
#define beats(c, other) (c != None && (other == None || rankOf(c) < rankOf(other)))
#else
#define beats(c, other) (rankOf(c) > rankOf(other))
#endif

#ifdef BUG_ACCEPT_WEAK_QUORUM
#define RepliesNeeded Weak
#else
#define RepliesNeeded Quorum
#endif

/* Replica.enter */
inline Enter(first, second) {
	d_step {
		newViewRecord == Absent && has(validNewViews, newViewOf(first, second));
		newView = newViewOf(first, second);
		newViewRecord = Appended;
		printf("r%d enters view %d with the slots %c %c\n", self, view, letter(first), letter(second))
	}
}

/*
 * Replica.propose and Replica.tryVote. D3 does not apply to the slots of a NewView, as at its
 * primary. The code's backups are stricter.
 */
inline Vote(s, d) {
	d_step {
		canVote && slot[s].voteRecord == Absent && (fixed(s) == d || fixed(s) == None && d != Null && s + 1 > abstain && s + 1 <= voteLimit);
		slot[s].voteRecord = Appended;
		slot[s].signedFor = slot[s].signedFor | only(d);
		printf("r%d votes for %c in slot %d of view %d\n", self, letter(d), s + 1, view);
		require(I6, atMostOne(slot[s].signedFor))
	}
}

/* durability.onSynced. Votes become durable in any order, which includes that of the log. */
inline SyncVote(s) {
	d_step {
		slot[s].voteRecord == Appended && (view == 0 || newViewRecord == Synced);
		slot[s].voteRecord = Synced;
		raiseMark(s + 1);
		printf("r%d syncs its vote in slot %d\n", self, s + 1)
	}
}

/* Values of D that put every slot in the window are all alike. */
inline raiseMark(seq) {
	mark = (seq > mark -> seq : mark);
	mark = (mark + Window > SLOTS -> SLOTS - Window : mark)
}

/* Restore.Replica and durability.crashed, as they affect votes. */
inline CrashWhileVoting() {
	printf("r%d crashes\n", self);
	for (i : 0 .. SLOTS - 1) {
		slot[i].voteRecord = (slot[i].voteRecord == Synced -> Synced : Absent)
	}
	if
	:: view > 0 && newViewRecord != Synced -> newViewRecord = Absent; newView = 0
	:: else ->
#ifndef BUG_NO_ABSTENTION
		abstain = mark + Window; /* [D3] */
#endif
		skip
	fi
}

inline endVoting() {
	for (i : 0 .. SLOTS - 1) {
#if Quorum == 4
		slot[i].prepared[view] = slot[i].prepared[view] | (slot[i].votedTwice & slot[i].signedFor);
		slot[i].votedTwice = (self == Correct - 1 -> 0 : slot[i].votedTwice | (slot[i].votedOnce & slot[i].signedFor));
#else
		slot[i].prepared[view] = slot[i].prepared[view] | (slot[i].votedOnce & slot[i].signedFor);
#endif
		slot[i].votedOnce = (self == Correct - 1 -> 0 : slot[i].votedOnce | slot[i].signedFor);
		slot[i].signedFor = 0;
		slot[i].voteRecord = Absent
	}
	newView = 0; newViewRecord = Absent; mark = 0; abstain = 0;
	self++
}

/* Replica.tryPrepare. A replica needs no vote of its own, so it also certifies while it abstains. */
inline Certify(s, d) {
	d_step {
		has(slot[s].prepared[view], d) && slot[s].unsynced == None && rankOf(slot[s].held[self]) <= view;
		slot[s].unsynced = d;
#ifdef BUG_REPLY_BEFORE_SYNC
		Reply(s, d);
#endif
	}
}

/* Replica.onSynced. The Commit and the tentative reply leave only now [D1]. */
inline SyncCertificate(s) {
	d_step {
		slot[s].unsynced != None;
		slot[s].held[self] = certificate(view, slot[s].unsynced);
		printf("r%d syncs its certificate and sends Commit for %c in slot %d of view %d\n", self, letter(slot[s].unsynced), s + 1, view);
		Reply(s, slot[s].unsynced);
		slot[s].unsynced = None
	}
}

inline LoseCertificate(s) {
	d_step {
		slot[s].unsynced != None;
		slot[s].unsynced = None;
		printf("r%d crashes and loses its certificate of slot %d\n", self, s + 1)
	}
}

inline Reply(s, d) {
	slot[s].replied[self] = slot[s].replied[self] | only(d);
	printf("r%d replies tentatively with %c in slot %d of view %d\n", self, letter(d), s + 1, view)
}

/*
 * slot.commit, and the client's rule: f+1 final replies, or q replies of which the tentative ones
 * name one view. Any replica can learn of a commit, by Commits or by catching up, and reply finally.
 */
inline decide(s) {
	for (batch : A .. Null) {
		commits = Liars; tentative = 0; finals = Liars;
		for (j : 0 .. Correct - 1) {
			commits = commits + (slot[s].held[j] == certificate(view, batch));
			tentative = tentative + has(slot[s].replied[j], batch)
		}
		if
		:: commits >= Quorum ->
			slot[s].executed = slot[s].executed | only(batch);
			finals = Liars + Correct; tentative = 0;
			printf("%c commits in slot %d of view %d\n", letter(batch), s + 1, view)
		:: else
		fi;
		if
		:: batch != Null && (finals >= Weak || finals + tentative >= RepliesNeeded) ->
			slot[s].accepted = slot[s].accepted | only(batch);
			printf("the client accepts %c in slot %d\n", letter(batch), s + 1)
		:: else
		fi
	}
	require(I1, atMostOne(slot[s].executed));
	require(I5, slot[s].accepted == 0 || slot[s].executed == 0 || atMostOne(slot[s].accepted | slot[s].executed))
}

/*
 * message.Choose for one slot, from the ViewChanges of the correct senders and the liar. The liar
 * shows any certificate or none, which includes what another replica would show. It wins ties.
 */
inline choose(s) {
	best = None;
	for (j : 0 .. Correct - 1) {
		shown = slot[s].held[j];
		best = (has(senders, j) && beats(shown, best) -> shown : best)
	}
	choices[s] = only(batchOf(best));
	for (shown : certificate(0, A) .. certificate(view - 1, Null)) {
		if
		:: has(slot[s].prepared[rankOf(shown) - 1], batchOf(shown)) && !beats(best, shown) -> choices[s] = choices[s] | only(batchOf(shown))
		:: else
		fi
	}
}

/* Replica.tryAccept. A slot without a certificate below one that has one gets the null batch. */
inline findNewViews() {
	choices[1] = only(None);
	for (senders : 1 .. only(Correct) - 1) {
		if
		:: sizeOf(senders) + Liars == Quorum ->
			for (i : 0 .. SLOTS - 1) { choose(i) }
			for (j : None .. Null) {
				for (k : None .. Null) {
					batch = (j == None && k != None -> Null : j);
					validNewViews = validNewViews | ((has(choices[0], j) & has(choices[1], k)) << newViewOf(batch, k))
				}
			}
		:: else
		fi
	}
}

/* Clears what no later step reads, so that equivalent states are stored once. */
inline forget(s) {
	for (j : 0 .. Correct - 1) {
#ifndef BUG_ACCEPT_ACROSS_VIEWS
		slot[s].replied[j] = 0;
#endif
		slot[s].held[j] = (view == VIEWS - 1 -> None : slot[s].held[j])
	}
	for (j : 0 .. VIEWS - 1) {
		slot[s].prepared[j] = (view == VIEWS - 1 -> 0 : slot[s].prepared[j])
	}
}

/* Of the outcomes of view 0 that differ only in names, the search continues with one. */
#define Last        (SLOTS - 1)
#define holdings(r) (256 * slot[0].held[r] + slot[Last].held[r])
#define inOrder(r)  (holdings(r) >= holdings(r + 1) && holdings(r + 1) >= holdings(r + 2))
#define canonical   (inOrder(0) && inOrder(Correct - 3) && slot[0].prepared[0] != only(B) && slot[Last].prepared[0] != only(B))

active proctype group() {
voting:
	do
	:: d_step { endVoting() };
		if
		:: d_step { self == Correct; self = 0; validNewViews = 0 }; break
		:: else
		fi
	:: Enter(None, None) :: Enter(A, None) :: Enter(B, None)
	:: d_step { newViewRecord == Appended; newViewRecord = Synced; printf("r%d syncs the NewView\n", self) }
	:: Vote(0, A) :: Vote(0, B) :: SyncVote(0)
#if SLOTS == 2
	:: Enter(A, A) :: Enter(B, A) :: Enter(Null, A)
	:: Enter(A, B) :: Enter(B, B) :: Enter(Null, B) :: Enter(Null, None)
	:: Vote(0, Null) :: Vote(1, A) :: Vote(1, B) :: SyncVote(1)
	:: d_step { mark == 0; mark = 1; printf("r%d has synced another record of slot 1\n", self) }
#endif
	:: d_step { CrashWhileVoting() }
	od;

	do
	/* Replica.leave. The ViewChange waits for a sync of all that precedes it [D2]. */
	:: d_step { slot[0].unsynced == None && slot[Last].unsynced == None; self++ };
		if
		:: self == Correct -> break
		:: else
		fi
	:: Certify(0, A) :: Certify(0, B) :: SyncCertificate(0) :: LoseCertificate(0)
#if SLOTS == 2
	:: Certify(0, Null) :: Certify(1, A) :: Certify(1, B) :: SyncCertificate(1) :: LoseCertificate(1)
#endif
#ifdef BUG_REPLY_NAMES_LATER_VIEW
	:: d_step { slot[0].held[self] != None; Reply(0, batchOf(slot[0].held[self])) }
#endif
	od;

	self = 0;
	d_step { for (i : 0 .. SLOTS - 1) { decide(i) }; view++ };
	if
	:: d_step {
			view < VIEWS && (view > 1 || canonical);
			findNewViews();
			for (i : 0 .. SLOTS - 1) { forget(i) }
			printf("all replicas leave for view %d\n", view)
		};
		goto voting
	:: else
	fi
}
