package attr

import (
	"math"
	"math/big"
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func number(text string) Number { return must(ParseNumber(text)) }

var nines = strings.Repeat("9", maxDigits)

func TestNumbersAreNormalized(t *testing.T) {
	for text, want := range map[string]string{
		"0": "0", "-0.00": "0", "0e99999999999": "0", "+007": "7", "1.50": "1.5", ".5": "0.5", "5.": "5", "-15E-3": "-0.015", "1e+2": "100",
		nines + "00": nines + "00", nines + "e88": nines + strings.Repeat("0", 88), "1e-130": "0." + strings.Repeat("0", 129) + "1",
	} {
		if got := number(text); got.String() != want || got != number(want) {
			t.Errorf("%s became %s, want %s", text, got, want)
		}
	}
	if got := Int(math.MinInt64).String(); got != "-9223372036854775808" {
		t.Errorf("the least integer became %s", got)
	}
}

func TestNumbersAreRefused(t *testing.T) {
	for want, texts := range map[string][]string{
		"cannot be converted":   {"", ".", "-", "+-1", "-+1", "1.2.3", " 1", "1 ", "e1", "1e", "1e1.0", "1e1e1", "0x1", "1_0", "NaN", "Infinity", "٣", "0e99999999999x"},
		"overflow":              {"1e126", "-10e125", "1e99999999999"},
		"underflow":             {"1e-131", "-0.9e-130", "1e-99999999999"},
		"38 significant digits": {nines + "9", "1." + strings.Repeat("0", 37) + "1"},
	} {
		for _, text := range texts {
			_, err := ParseNumber(text)
			wantRefusal(t, text, err, want)
		}
	}
}

// decimal matches a number. FuzzNumbers leaves out long exponents, which package big would expand.
var decimal, longExponent = regexp.MustCompile(`^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$`), regexp.MustCompile(`[eE][+-]?\d{4}`)

func rat(text string) *big.Rat {
	r, _ := new(big.Rat).SetString(text)
	return r
}

// representable is DynamoDB's rule for numbers.
func representable(r *big.Rat) bool {
	size := new(big.Rat).Abs(r)
	if size.Sign() == 0 {
		return true
	} else if size.Cmp(rat("1e-130")) < 0 || size.Cmp(rat("1e126")) >= 0 {
		return false
	}
	size.Mul(size, rat("1e200"))
	return size.IsInt() && len(strings.TrimRight(size.Num().String(), "0")) <= 38
}

func FuzzNumbers(f *testing.F) {
	for _, pair := range [][2]string{
		{"0.1", "0.2"}, {"-1", "-1.5"}, {"1", "10e-1"}, {nines, "1"}, {nines, "2"}, {nines + "e88", "1e88"},
		{"1.1e-130", "1e-130"}, {"1e125", "1e-130"}, {"0", "-1e125"}, {"1e", "--1"},
	} {
		f.Add(pair[0], pair[1])
	}
	f.Fuzz(func(t *testing.T, x, y string) {
		allocs.Check(t, len(x), allocs.Text, func() { _, _ = ParseNumber(x) })
		if longExponent.MatchString(x) || longExponent.MatchString(y) {
			return
		}
		agree := func(what string, want *big.Rat, got Number, err error) {
			if valid := want != nil && representable(want); valid != (err == nil) {
				t.Fatalf("%s of %q and %q is %v, and the error is %v", what, x, y, want, err)
			} else if valid && (rat(got.String()).Cmp(want) != 0 || number(got.String()) != got) {
				t.Fatalf("%s of %q and %q is %s, want %v", what, x, y, got, want)
			}
		}
		parse := func(text string) (n Number, r *big.Rat, ok bool) {
			if decimal.MatchString(text) {
				r = rat(text)
			}
			n, err := ParseNumber(text)
			agree("one", r, n, err)
			return n, r, err == nil
		}
		a, exactA, okA := parse(x)
		b, exactB, okB := parse(y)
		if !okA || !okB {
			return
		}
		if order := exactA.Cmp(exactB); a.Less(b) != (order < 0) || b.Less(a) != (order > 0) || (a == b) != (order == 0) {
			t.Fatalf("%s and %s have the wrong order", a, b)
		}
		sum, err := a.Add(b)
		agree("the sum", new(big.Rat).Add(exactA, exactB), sum, err)
		difference, err := a.Sub(b)
		agree("the difference", new(big.Rat).Sub(exactA, exactB), difference, err)
	})
}
