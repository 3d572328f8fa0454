package directory

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/codec"
)

const (
	// QuotaSetting, followed by a pattern, names the setting of a Quota.
	QuotaSetting = "quota:"
	// MaxQuotas bounds Policy.Quotas.
	MaxQuotas = 1024

	maxQuotaBytes = 1 << 60
)

// Quota limits what some keyspaces store together, in all groups (docs/internals/protocol/directory.md#quotas).
type Quota struct {
	Pattern string // as in Client.Keyspaces
	Bytes   int64
	Reached bool // according to the groups' reports; the keyspaces then refuse to grow
}

// Code implements codec.Value.
func (q *Quota) Code(c *codec.Coder) {
	c.Text(&q.Pattern)
	codec.Numbers(c, &q.Bytes)
	c.Bools(&q.Reached)
	c.Require(q.Bytes >= 0 && q.Bytes <= maxQuotaBytes)
}

func (q *Quota) numeric() numericSetting {
	return numericSetting{QuotaSetting + q.Pattern, "bytes that these keyspaces may store together", &q.Bytes, sizeUnits, 0, maxQuotaBytes}
}

// Setting returns the quota in the form that ParseQuota accepts.
func (q *Quota) Setting() Setting {
	p := q.numeric()
	return Setting{p.name, p.format(q.Bytes), p.help}
}

// ParseQuota reads a setting, and reports whether its name is that of a quota. A size of 0 stands for none.
func ParseQuota(name, value string) (q Quota, ok bool, err error) {
	q.Pattern, ok = strings.CutPrefix(name, QuotaSetting)
	switch {
	case !ok:
	case q.Pattern == "" || strings.Contains(strings.TrimSuffix(q.Pattern, "*"), "*"):
		err = fmt.Errorf("%s must be followed by a keyspace's name, or by a prefix and one final *", QuotaSetting)
	case codec.Decode(codec.Encode(&Configure{Name: name}), &Configure{}) != nil:
		err = fmt.Errorf("the pattern of a quota must be at most %d bytes of printable text", codec.MaxText-len(QuotaSetting))
	default:
		err = q.numeric().set(value)
	}
	return q, ok, err
}

// Covers reports whether a keyspace counts against the quota.
func (q *Quota) Covers(keyspace []byte) bool { return matches(q.Pattern, keyspace) }

// Quotas are ascending by pattern, and at most MaxQuotas.
type Quotas []Quota

// Blocking returns a quota that covers a keyspace and is reached, or nil.
func (x Quotas) Blocking(keyspace []byte) *Quota {
	for i := range x {
		if x[i].Reached && x[i].Covers(keyspace) {
			return &x[i]
		}
	}
	return nil
}

// set adds, changes or removes a quota. A higher limit lets writes resume without waiting for a verdict.
func (x *Quotas) set(q Quota) error {
	at, found := slices.BinarySearchFunc(*x, q, func(a, b Quota) int { return cmp.Compare(a.Pattern, b.Pattern) })
	if found {
		q.Reached = (*x)[at].Reached && q.Bytes <= (*x)[at].Bytes
		*x = slices.Delete(*x, at, at+1)
	}
	if q.Bytes == 0 {
		return nil
	}
	if len(*x) == MaxQuotas {
		return fmt.Errorf("a cluster has at most %d quotas; set one of those in `tagma config ls` to 0", MaxQuotas)
	}
	*x = slices.Insert(*x, at, q)
	return nil
}

// Verdict has one byte for each of the policy's quotas, which is 1 if it is reached.
func (x Quotas) Verdict() []byte {
	verdict := make([]byte, len(x))
	for i, q := range x {
		if q.Reached {
			verdict[i] = 1
		}
	}
	return verdict
}

// SetVerdict records a Quotas.Verdict as the policy of some number. It ignores one about another policy.
func (d *Directory) SetVerdict(number uint64, verdict []byte) {
	p := d.Policy()
	if number != p.Number+1 || len(verdict) != len(p.Quotas) {
		return
	}
	for i := range p.Quotas {
		p.Quotas[i].Reached = verdict[i] == 1
	}
	p.Number = number
	d.putPolicy(p)
}
