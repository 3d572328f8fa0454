package gateway

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/kv"
)

// A key's entity tag is its modification revision, and a missing key has revision 0. If-Match and
// If-None-Match [RFC 9110 §13.1] thus each name a set of revisions, and a write needs the key's
// revision to be in their intersection. One transaction checks that and writes. For example:
//
//	If-Match: "3", "7"                   3 or 7
//	If-Match: *                          any but 0
//	If-None-Match: *                     0
//	If-Match: * with If-None-Match: "3"  any but 0 and 3
//
// A revision does not identify a value, because revisions repeat after a table or keyspace is created
// again, and after a restore. A read with If-None-Match therefore gets a tag that also has the value's
// digest, and only such a tag leads to status 304. In If-Match, such a tag stands for its revision only if a read
// finds that the key has this tag. The transaction does not compare the value again, because two values may not
// fit into one request. A write's If-None-Match uses just the revision, and so errs towards refusing.

var errPrecondition = &refusal{http.StatusPreconditionFailed, "precondition failed: the key does not satisfy If-Match or If-None-Match"}

// revisionSet is the listed revisions or, with except, all others.
type revisionSet struct {
	listed []int64 // ascending and distinct; bounded by maxHeader
	except bool
}

var anyRevision = revisionSet{except: true}

func (s revisionSet) all() bool { return s.except && len(s.listed) == 0 }

func (s revisionSet) has(revision int64) bool {
	_, found := slices.BinarySearch(s.listed, revision)
	return found != s.except
}

func (s revisionSet) complement() revisionSet { return revisionSet{s.listed, !s.except} }

func (s revisionSet) intersect(other revisionSet) revisionSet {
	both := revisionSet{except: s.except && other.except}
	for _, revision := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.listed, other.listed)))) {
		if (s.has(revision) && other.has(revision)) != both.except {
			both.listed = append(both.listed, revision)
		}
	}
	return both
}

// guard returns a transaction that runs op only if the key's revision is in the set. Compares
// cannot say "or", so for a choice of revisions they rule out each, and op is the other branch.
func (s revisionSet) guard(key []byte, op kv.Op) kv.Txn {
	if !s.except && len(s.listed) == 1 {
		return kv.Txn{Compares: []kv.Compare{kv.ModIs(key, s.listed[0])}, Then: []kv.Op{op}}
	}
	var txn kv.Txn
	for _, revision := range s.listed {
		txn.Compares = append(txn.Compares, kv.Compare{Interval: kv.Key(key), Target: kv.TargetMod, Relation: kv.NotEqual, Number: revision})
	}
	if s.except {
		txn.Then = []kv.Op{op}
	} else {
		txn.Else = []kv.Op{op}
	}
	return txn
}

func entityTag(revision int64) string { return `"` + strconv.FormatInt(revision, 10) + `"` }

func digestTag(revision int64, value []byte) string {
	digest := sha256.Sum256(value)
	return fmt.Sprintf(`"%d-%x"`, revision, digest[:16])
}

// matchesDigest reports whether If-Match may have a tag with a digest.
func matchesDigest(h http.Header) bool { return strings.Contains(tagField(h, "If-Match"), "-") }

// currentTag returns the digestTag of the key that a read has found, if there is one and If-Match needs it.
func currentTag(h http.Header, found kv.RangeReply) string {
	if len(found.KVs) == 0 || !matchesDigest(h) {
		return ""
	}
	return digestTag(found.KVs[0].Mod, found.KVs[0].Value)
}

// revalidate returns the tag of a key for a read, and whether If-None-Match shows that the caller has its value.
// Without that header the tag is the plain revision, which callers may parse.
func revalidate(h http.Header, mod int64, value []byte) (tag string, cached bool) {
	field := tagField(h, "If-None-Match")
	if field == "" {
		return entityTag(mod), false
	}
	tag = digestTag(mod, value)
	return tag, field == "*" || strings.Contains(field, tag)
}

// parseTags returns the revisions that "*" or a list of entity tags matches. A weak tag, or one with a digest
// that is not the current tag, matches only in a weak comparison. A tag that the gateway never sends matches nothing.
func parseTags(field, current string, weakComparison bool) (s revisionSet, ok bool) {
	if field == "*" {
		return revisionSet{listed: []int64{0}, except: true}, true
	}
	for {
		if field = strings.TrimLeft(field, ", \t"); field == "" {
			slices.Sort(s.listed)
			return revisionSet{listed: slices.Compact(s.listed)}, true
		}
		quoted, weak := strings.CutPrefix(field, "W/")
		inside, opened := strings.CutPrefix(quoted, `"`)
		tag, rest, closed := strings.Cut(inside, `"`)
		field = strings.TrimLeft(rest, " \t")
		if !opened || !closed || field != "" && field[0] != ',' || strings.ContainsFunc(tag, func(r rune) bool { return r <= ' ' || r == 0x7f }) {
			return revisionSet{}, false
		}
		number, _, hasDigest := strings.Cut(tag, "-")
		inexact := weak || (hasDigest && tag != strings.Trim(current, `"`))
		if number == "" || number[0] < '1' || number[0] > '9' || (inexact && !weakComparison) {
			continue
		}
		if revision, err := strconv.ParseInt(number, 10, 64); err == nil {
			s.listed = append(s.listed, revision)
		}
	}
}

// tagField joins the lines of a header, which together are one list.
func tagField(h http.Header, name string) string { return strings.Join(h.Values(name), ",") }

// ifMatch returns the revisions that If-Match allows a read to find. current comes from currentTag.
func ifMatch(h http.Header, current string) (revisionSet, error) {
	field := tagField(h, "If-Match")
	if field == "" {
		return anyRevision, nil
	}
	// Departure: a single revision needs no quotes, which shells tend to remove.
	if revision, err := strconv.ParseInt(strings.Trim(field, `"`), 10, 64); err == nil && revision > 0 {
		return revisionSet{listed: []int64{revision}}, nil
	}
	s, ok := parseTags(field, current, false)
	if !ok {
		return s, bad("If-Match must be * or the ETags of responses, with their quotes, not %.80s", field)
	}
	return s, nil
}

// ifNoneMatch returns the revisions that If-None-Match allows a write to find.
func ifNoneMatch(h http.Header) (revisionSet, error) {
	field := tagField(h, "If-None-Match")
	s, ok := parseTags(field, "", true)
	if !ok {
		return s, bad("If-None-Match must be * or the ETags of responses, with their quotes, not %.80s", field)
	}
	return s.complement(), nil
}

// writePrecondition returns the revisions that a key may have for a request to change it.
func writePrecondition(h http.Header, current string) (revisionSet, error) {
	match, err := ifMatch(h, current)
	if err != nil {
		return match, err
	}
	if slices.Equal(h.Values("If-Match"), []string{""}) { // the caller wants a condition, and has lost its tag
		match = revisionSet{}
	}
	noneMatch, err := ifNoneMatch(h)
	return match.intersect(noneMatch), err
}

// precondition is writePrecondition for this request. It reads the key only to check a digest.
func (x *v1) precondition(key []byte) (_ revisionSet, err error) {
	var found kv.RangeReply
	if matchesDigest(x.r.Header) {
		if found, _, err = x.read(key, 0); err != nil {
			return revisionSet{}, err
		}
	}
	return writePrecondition(x.r.Header, currentTag(x.r.Header, found))
}

// unconditional refuses If-Match and If-None-Match on a write that has no single key to check.
func (x *v1) unconditional() error {
	if len(x.r.Header.Values("If-Match")) > 0 || tagField(x.r.Header, "If-None-Match") != "" {
		return bad("If-Match and If-None-Match apply only to /v1/keys; use the conditions of /v1/txn")
	}
	return nil
}

// change runs an operation on a key, if that has one of the allowed revisions.
func (x *v1) change(ctx context.Context, key []byte, op kv.Op, allowed revisionSet) (kv.Reply, int64, error) {
	if allowed.all() {
		result, err := x.store.Execute(ctx, op)
		return result.Reply, result.Revision, err
	}
	reply, revision, err := x.store.Txn(ctx, allowed.guard(key, op))
	if err != nil {
		return nil, 0, err
	} else if len(reply.Replies) == 0 {
		return nil, 0, errPrecondition
	}
	return reply.Replies[0], revision, nil
}
