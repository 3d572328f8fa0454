package model

import (
	"testing"

	"github.com/tagma-db/tagma/kv"
)

func TestBooksAreJudged(t *testing.T) {
	account := func(n int, value string, version int64) kv.KV {
		return kv.KV{Key: accountKey(n), Value: []byte(value), Version: version}
	}
	fraud := kv.KV{Key: []byte(MoneyPrefix + "fraud/0"), Value: []byte("7"), Version: 1}
	for name, pairs := range map[string][]kv.KV{
		"right":             {account(0, "-20", 2), account(1, "220", 2)},
		"half a transfer":   {account(0, "-20", 2), account(1, "100", 1)},
		"a lost transfer":   {account(0, "100", 1), account(1, "100", 1)},
		"a repeated part":   {account(0, "-20", 3), account(1, "220", 2)},
		"a missing account": {account(0, "200", 3)},
		"half a fraud":      {account(0, "-20", 2), account(1, "220", 2), fraud},
		"no amount":         {account(0, "", 2), account(1, "200", 2)},
	} {
		var b Books
		for _, pair := range pairs {
			b.Add(pair)
		}
		if err := b.Check(2, 1); (err == nil) != (name == "right") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
