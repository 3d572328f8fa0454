package series

import (
	"io"
	"slices"
	"strings"
	"unicode"

	"filippo.io/age"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
)

const maxIdentityFile = 1 << 20 // bytes

// Recipients are the public keys to which a backup is encrypted. The zero value is none.
type Recipients struct {
	keys []age.Recipient
	text string // the keys in ascending order
}

// ParseRecipients reads age's public keys. Each text has one or more, separated by commas or spaces.
// No error repeats a text, which may be a secret key.
func ParseRecipients(texts []string) (r Recipients, _ error) {
	const next = "give the public key that `age-keygen -y FILE` prints, which starts with age1"
	var words []string
	for _, text := range texts {
		more := strings.FieldsFunc(text, func(c rune) bool { return c == ',' || unicode.IsSpace(c) })
		if len(more) == 0 {
			return r, advice.Usage(next, "a recipient of --encrypt-to is empty")
		}
		words = append(words, more...)
	}
	for i, word := range words {
		keys, err := age.ParseRecipients(strings.NewReader(word)) //nolint:staticcheck // SA1019: older versions of age make only X25519 keys.
		if strings.HasPrefix(strings.ToUpper(word), "AGE-SECRET-KEY-") {
			return r, advice.Usage(next, "recipient %d of --encrypt-to is a secret key, which does not belong on this host", i+1)
		} else if err != nil {
			return r, advice.Usage(next, "recipient %d of --encrypt-to is not a valid age public key; files, SSH keys and plugins are not supported", i+1)
		}
		r.keys = append(r.keys, keys...)
	}
	if _, err := age.Encrypt(io.Discard, r.keys...); err != nil && r.keys != nil {
		return r, advice.Usage("choose other recipients", "--encrypt-to: %v", err)
	}
	slices.Sort(words)
	r.text = strings.Join(slices.Compact(words), " ")
	return r, nil
}

// encrypt returns a function that writes what fill does as an age file, or fill if there are no recipients.
func (r Recipients) encrypt(fill func(io.Writer) error) func(io.Writer) error {
	if r.keys == nil {
		return fill
	}
	return func(to io.Writer) error {
		plain, err := age.Encrypt(to, r.keys...)
		if err != nil {
			return err
		}
		if err := fill(plain); err != nil {
			return err
		}
		return plain.Close()
	}
}

// WithIdentities returns the series with the secret keys in these files, which reading its data
// needs if it is encrypted. Each file is read at most once, so it may be a pipe.
func (s Series) WithIdentities(files []string) (Series, error) {
	const next = "name the file that age-keygen wrote with --identity"
	if !s.encrypted {
		return s, nil
	} else if len(files) == 0 {
		return s, advice.Wrap(ErrInaccessible, next, "%s is encrypted", s)
	}
	for _, file := range files {
		if strings.Contains(file, "AGE-SECRET-KEY-") {
			return s, advice.Wrap(ErrInaccessible, next, "the identity is a secret key instead of a file's name")
		}
		text, err := input.ReadText(file, maxIdentityFile)
		if err != nil {
			return s, advice.Wrap(ErrInaccessible, next, "cannot read the identity: %v", err)
		}
		keys, err := parseIdentities(string(text))
		if err != nil { // it may quote a part of the key
			return s, advice.Wrap(ErrInaccessible, next+"; if it has a passphrase, use --identity <(age -d FILE)",
				"%s is not an age identity file, whose lines are comments or valid keys that start with AGE-SECRET-KEY-", file)
		}
		s.identities = slices.Concat(s.identities, keys)
	}
	return s, nil
}

// parseIdentities allows the indentation and line endings that a copy from a password manager may have.
func parseIdentities(text string) ([]age.Identity, error) {
	lines := strings.FieldsFunc(text, func(c rune) bool { return c == '\n' || c == '\r' })
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return age.ParseIdentities(strings.NewReader(strings.Join(lines, "\n")))
}
