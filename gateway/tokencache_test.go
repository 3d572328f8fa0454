package gateway

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestThousandsOfTokensOfOneUserStayValid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		block, err := aes.NewCipher(make([]byte, 32))
		must(t, err)
		sealed, err := cipher.NewGCMWithRandomNonce(block)
		must(t, err)
		gateway := func() *users {
			return &users{terms: &tokenTerms{}, sealed: sealed, tokens: newTokenCache(newBudget(1), newLimitLog(nil))}
		}
		here, elsewhere, who := gateway(), gateway(), login{user: "agent"}
		unused := here.token(who, tokenTerm{})
		var tokens []string
		for range 4 {
			for range 1000 {
				tokens = append(tokens, here.token(who, tokenTerm{}), elsewhere.token(who, tokenTerm{}))
			}
			for i, token := range tokens {
				if s, err := here.sessionOf(token); err != nil || s.login != who {
					t.Fatalf("token %d of %d stands for %v, %v", i, len(tokens), s, err)
				}
			}
			<-time.After(tokenIdle - time.Second)
		}
		if _, err := here.sessionOf(unused); err == nil || len(here.tokens.all) != len(tokens) {
			t.Errorf("the idle token gets %v, and %d others are kept", err, len(here.tokens.all))
		}
	})
}

func TestAFullTokenCacheTakesFromTheUserWhoHasTheMost(t *testing.T) {
	log := newLimitLog(nil)
	c := newTokenCache(newBudget(1), log)
	c.limit = 6
	for _, user := range []string{"a", "b", "a"} {
		for i := range 8 {
			c.add(fmt.Sprint(user, i, c.log.refused[tokenLimit].Load()), session{login: login{user: user}})
			if _, ok := c.use("a0 0"); !ok {
				t.Fatalf("login %d of %s displaces the token that is most in use", i, user)
			}
		}
	}
	if a, b := c.byUser["a"].Len(), c.byUser["b"].Len(); a != 3 || b != 3 || log.evicted[tokenLimit].Load() != 3 || log.refused[tokenLimit].Load() != 15 {
		t.Errorf("the users keep %d and %d tokens, after %d evictions and %d refusals", a, b, log.evicted[tokenLimit].Load(), log.refused[tokenLimit].Load())
	}
}

func TestTokenOfAGatewayOfV08IsAccepted(t *testing.T) {
	block, err := aes.NewCipher(make([]byte, 32))
	must(t, err)
	sealed, err := cipher.NewGCMWithRandomNonce(block)
	must(t, err)
	who := login{user: "agent"}
	text := append(binary.BigEndian.AppendUint64(nil, uint64(time.Now().Unix())|1<<40), who.salt[:]...)
	token := tokenText.EncodeToString(sealed.Seal(nil, nil, append(text, who.user...), nil))
	if s, ok := (&users{sealed: sealed}).open(token); !ok || s.login != who {
		t.Errorf("the token stands for %v, %t", s, ok)
	}
}
