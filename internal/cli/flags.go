package cli

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/kv"
)

// flagNames lists the flags of a command, its own and inherited, but help.
func flagNames(cmd *cobra.Command) (names []string) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "help" {
			names = append(names, f.Name)
		}
	})
	return names
}

// everything is the interval of all keys.
var everything = kv.Interval{Key: []byte{0}, End: []byte{0}}

// interval reads the keys that a command means: one key, a range from a first
// to before a last, a prefix, or all from a key on.
func interval(args []string, prefix, fromKey bool) (kv.Interval, error) {
	switch {
	case prefix && fromKey:
		return kv.Interval{}, usage("choose one", "--prefix and --from-key are mutually exclusive")
	case len(args) == 2 && (prefix || fromKey):
		return kv.Interval{}, usage("omit the range end", "--prefix and --from-key take one key")
	case len(args) == 2:
		if args[0] == "" {
			return kv.Interval{}, usage("give a key", "the key is empty")
		}
		if args[1] == "" { // as in etcdctl: no end
			return kv.Interval{Key: []byte(args[0])}, nil
		}
		return kv.Interval{Key: []byte(args[0]), End: []byte(args[1])}, nil
	case args[0] == "" && (prefix || fromKey):
		return everything, nil
	case args[0] == "":
		return kv.Interval{}, usage("give a key, or --prefix for all keys", "the key is empty")
	case prefix:
		return kv.Prefix([]byte(args[0])), nil
	case fromKey:
		return kv.Interval{Key: []byte(args[0]), End: []byte{0}}, nil
	}
	return kv.Interval{Key: []byte(args[0])}, nil
}

// putFlags are those of put, also within txn.
type putFlags struct {
	prevKV, ignoreValue, ignoreLease bool
	lease                            string
}

// op is a put of a value, or without one if it is kept.
func (p *putFlags) op(key string, value []byte) (op kv.Put, err error) {
	op = kv.Put{Key: []byte(key), Value: value, PrevKV: p.prevKV, IgnoreValue: p.ignoreValue, IgnoreLease: p.ignoreLease}
	if p.lease != "" {
		op.Lease, err = parseLease(p.lease)
	}
	if op.Lease != 0 && p.ignoreLease {
		err = usage("choose one", "--lease and --ignore-lease are mutually exclusive")
	}
	return op, err
}

func (p *putFlags) bind(f *pflag.FlagSet) {
	f.BoolVar(&p.prevKV, "prev-kv", false, "return the previous key-value pair")
	f.StringVar(&p.lease, "lease", "", "`ID` of the lease to attach to the key, in hexadecimal")
	f.BoolVar(&p.ignoreValue, "ignore-value", false, "keep the key's current value")
	f.BoolVar(&p.ignoreLease, "ignore-lease", false, "keep the key's current lease")
}

// getFlags are those of get, also within txn.
type getFlags struct {
	prefix, fromKey, keysOnly, countOnly, valueOnly bool
	revision, limit                                 int64
	minMod, maxMod, minCreate, maxCreate            int64
	order, sortBy                                   string
}

func (g *getFlags) bind(f *pflag.FlagSet) {
	f.BoolVar(&g.prefix, "prefix", false, "all keys with KEY as their prefix")
	f.BoolVar(&g.fromKey, "from-key", false, "all keys greater than or equal to KEY")
	f.Int64Var(&g.revision, "rev", 0, "read at this `revision` (0: latest)")
	f.Int64Var(&g.limit, "limit", 0, "maximum number of results (0: no limit)")
	f.Int64Var(&g.minMod, "min-mod-rev", 0, "omit keys last modified before this `revision`")
	f.Int64Var(&g.maxMod, "max-mod-rev", 0, "omit keys last modified after this `revision`")
	f.Int64Var(&g.minCreate, "min-create-rev", 0, "omit keys created before this `revision`")
	f.Int64Var(&g.maxCreate, "max-create-rev", 0, "omit keys created after this `revision`")
	f.StringVar(&g.order, "order", "", "`direction`: ASCEND or DESCEND")
	f.StringVar(&g.sortBy, "sort-by", "", "`target`: CREATE, KEY, MODIFY, VALUE or VERSION")
	f.BoolVar(&g.keysOnly, "keys-only", false, "return only the keys")
	f.BoolVar(&g.countOnly, "count-only", false, "only count the keys")
	f.BoolVar(&g.valueOnly, "print-value-only", false, "print only values (with -w simple)")
}

var sortTargets = map[string]kv.Target{"": kv.TargetKey, "KEY": kv.TargetKey, "CREATE": kv.TargetCreate,
	"MODIFY": kv.TargetMod, "VALUE": kv.TargetValue, "VERSION": kv.TargetVersion}

func (g *getFlags) op(args []string) (kv.Range, error) {
	i, err := interval(args, g.prefix, g.fromKey)
	if err != nil {
		return kv.Range{}, err
	}
	if g.keysOnly && g.countOnly {
		return kv.Range{}, usage("choose one", "--keys-only and --count-only are mutually exclusive")
	}
	if min(g.revision, g.limit, g.minMod, g.maxMod, g.minCreate, g.maxCreate) < 0 {
		return kv.Range{}, usage("give 0 or a positive number", "revisions and --limit must not be negative")
	}
	target, ok := sortTargets[strings.ToUpper(g.sortBy)]
	if !ok {
		return kv.Range{}, usage("choose CREATE, KEY, MODIFY, VALUE or VERSION", "unknown sort target %q", g.sortBy)
	}
	op := kv.Range{Interval: i, Revision: g.revision, Limit: g.limit, SortBy: target, KeysOnly: g.keysOnly, CountOnly: g.countOnly,
		MinMod: g.minMod, MaxMod: g.maxMod, MinCreate: g.minCreate, MaxCreate: g.maxCreate}
	switch strings.ToUpper(g.order) {
	case "", "ASCEND":
	case "DESCEND":
		op.Descending = true
	default:
		return kv.Range{}, usage("choose ASCEND or DESCEND", "unknown order %q", g.order)
	}
	return op, nil
}

// delFlags are those of del, also within txn.
type delFlags struct{ prefix, fromKey, prevKV bool }

func (d *delFlags) bind(f *pflag.FlagSet) {
	f.BoolVar(&d.prefix, "prefix", false, "all keys with KEY as their prefix")
	f.BoolVar(&d.fromKey, "from-key", false, "all keys greater than or equal to KEY")
	f.BoolVar(&d.prevKV, "prev-kv", false, "return the deleted key-value pairs")
}

func (d *delFlags) op(args []string) (kv.DeleteRange, error) {
	i, err := interval(args, d.prefix, d.fromKey)
	return kv.DeleteRange{Interval: i, PrevKV: d.prevKV}, err
}

func parseRevision(text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		return 0, usage("give a number, as `tagma get -w json` prints it", "%q is not a revision", text)
	}
	return n, nil
}

// listFlag is a string flag with comma-separated items. Repeating it adds to them, and an
// empty value clears them.
type listFlag struct {
	text *string
	set  bool // the default is replaced
}

func (f *listFlag) String() string { return *f.text }

func (*listFlag) Type() string { return "string" }

func (f *listFlag) Set(text string) error {
	if f.set && *f.text != "" && text != "" {
		text = *f.text + "," + text
	}
	*f.text, f.set = text, true
	return nil
}

// Append implements pflag.SliceValue, by which a configuration file may give a list.
func (f *listFlag) Append(text string) error { return f.Set(text) }

// Replace implements pflag.SliceValue.
func (f *listFlag) Replace(items []string) error {
	*f.text, f.set = strings.Join(items, ","), true
	return nil
}

// GetSlice implements pflag.SliceValue.
func (f *listFlag) GetSlice() []string { return strings.Split(*f.text, ",") }
