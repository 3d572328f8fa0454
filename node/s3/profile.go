package s3

import (
	"cmp"
	"context"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strings"
)

// sharedFiles are AWS's config and credentials files.
type sharedFiles struct {
	config, credentials awsFile
	unreadable          error // of the credentials file, which a command may not need
}

func readSharedFiles(ctx context.Context) (f sharedFiles, err error) {
	home, errHome := os.UserHomeDir()
	if errHome != nil {
		if account, err := user.Current(); err == nil {
			home = account.HomeDir
		}
	}
	named := os.Getenv("AWS_CONFIG_FILE")
	if f.config, err = readAWSFile(cmp.Or(named, filepath.Join(home, ".aws", "config"))); err != nil {
		if named != "" || errHome == nil {
			return f, err
		}
		warnOf(ctx, "AWS's config file is ignored", err) // a service without HOME may be kept out of its account's directory
	}
	f.credentials, f.unreadable = readAWSFile(cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(home, ".aws", "credentials")))
	return f, nil
}

// profile has the settings of one name in both files.
type profile struct {
	name     string
	section          // nil if neither file has it
	inConfig section // those of the config file alone
}

const (
	keyID        = "aws_access_key_id"
	secretKey    = "aws_secret_access_key"
	sessionToken = "aws_session_token"
)

// profile prefers the settings of the credentials file. But that file cannot replace half of a key,
// or move a profile of the config file to another server.
func (f sharedFiles) profile(name string) profile {
	p := profile{name: name, inConfig: f.config.section("profile " + name)}
	if p.inConfig == nil && strings.EqualFold(name, "default") {
		p.inConfig = f.config.section(name)
	}
	if p.section = f.credentials.section(name); p.inConfig == nil {
		return p
	}
	preferred := p.section
	_, hasID := preferred[keyID]
	if _, hasSecret := preferred[secretKey]; !hasID || !hasSecret {
		maps.DeleteFunc(preferred, func(key string, _ value) bool { return key == keyID || key == secretKey || key == sessionToken })
	}
	for _, key := range []string{"endpoint_url", "services", "ignore_configured_endpoint_urls"} {
		delete(preferred, key)
	}
	p.section = maps.Clone(p.inConfig)
	maps.Copy(p.section, preferred)
	return p
}

// word returns a setting in which "#" and ";" cannot occur.
func (s section) word(key string) string { return s[key].word }

// text returns a setting in which any character can occur.
func (s section) text(key string) string { return s.expand(s[key].whole) }

var referencePattern = regexp.MustCompile(`%\(([^)]+)\)s`)

// expand replaces each "%(NAME)s" with that setting of the section, if it has one.
func (s section) expand(text string) string {
	const maxReferences = 16
	for range maxReferences {
		reference := referencePattern.FindStringSubmatch(text)
		if reference == nil {
			break
		}
		v, known := s[strings.ToLower(reference[1])]
		if !known || len(text)+len(v.whole) > maxInput {
			break
		}
		text = strings.Replace(text, reference[0], v.whole, 1)
	}
	return text
}

func (s section) hasKeys() bool { return s.text(keyID) != "" && s.text(secretKey) != "" }

// flag returns a boolean from a variable, or else from a setting. It ignores any other value, with a warning.
func (s section) flag(ctx context.Context, variable, key string) (enabled, set bool) {
	for _, c := range [][2]string{{variable, os.Getenv(variable)}, {key, s.word(key)}} {
		switch name, text := c[0], strings.ToLower(c[1]); text {
		case "true", "false":
			return text == "true", true
		case "":
		default:
			warn(ctx, "set it to true or false", "%s is ignored, because it is %.40q", name, text)
		}
	}
	return false, false
}
