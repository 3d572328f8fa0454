package service

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
)

func TestClientKeyIsHexadecimalOnlyInJSON(t *testing.T) {
	key, quoted := ClientKey{0xab}, `"ab`+strings.Repeat("0", 62)+`"`
	var read ClientKey
	if text, err := json.Marshal(key); string(text) != quoted || err != nil || decodeJSON(text, &read) != nil || read != key || `"`+key.String()+`"` != quoted {
		t.Errorf("%v is written as %s, and read as %v: %v", key, text, read, err)
	}
	for _, bad := range []string{`[1,2]`, `"ab"`, `"` + strings.Repeat("0", 66) + `"`, `"` + strings.Repeat("x", 64) + `"`} {
		if decodeJSON([]byte(bad), &read) == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
	if !bytes.Equal(NewMethod[ClientKey, int]("m").Encode(key), NewMethod[[32]byte, int]("m").Encode(key)) {
		t.Error("a key is not encoded as its bytes")
	}
	k, inviters := newKeyspace(t), NewMap[ClientKey, ClientKey]("inviters")
	k.do(func(tx *Tx) { inviters.Set(tx, key, tx.Caller()) })
	if inviter, _ := inviters.Get(ViewOf(k.rows), key); inviter != (ClientKey{1}) {
		t.Errorf("the stored key is %v", inviter)
	}
}
