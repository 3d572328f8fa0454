package s3

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"

	awsconfig "github.com/aws/aws-sdk-go-v2/config"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/input"
)

// maxInput bounds each file that AWS's settings name, and the output of a credential_process, in bytes.
const maxInput = 4 << 20

// sharedFile is AWS's config or credentials file.
type sharedFile struct {
	paths []string // for the SDK: one, or none if the file is missing or ignored; never nil, which selects its default
	text  string

	converted bool // the path is that of a temporary copy, because the SDK cannot read the file's encoding
}

// convertedFile writes a file's text as the SDK reads it: in UTF-8 without a byte order mark, and with LF at line ends.
func convertedFile(raw []byte) (sharedFile, error) {
	text, err := input.DecodeText(raw)
	if err != nil {
		return sharedFile{}, err
	} else if bytes.IndexByte(text, 0) >= 0 {
		return sharedFile{}, errors.New("it has a zero byte")
	}
	f, err := asowner.CreateTemp(os.TempDir(), "tagma-aws-")
	if err != nil {
		return sharedFile{}, err
	}
	file := sharedFile{[]string{f.Name()}, strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), true}
	_, err = f.WriteString(file.text)
	if err = cmp.Or(err, f.Close()); err != nil {
		file.removeCopy()
	}
	return file, err
}

// removeCopy must follow the SDK's loader at once, because the copy may have keys.
func (f sharedFile) removeCopy() {
	if f.converted {
		_ = asowner.Remove(f.paths[0]) // only its owner can read it
	}
}

// readSharedFiles reads the files before the SDK does. The SDK has no limit on their size, and it silently
// skips a file or a section that it cannot read, after which a command might use another identity.
func readSharedFiles(ctx context.Context, env awsconfig.EnvConfig) (config, credentials sharedFile, err error) {
	config, err = readSharedFile(cmp.Or(env.SharedConfigFile, awsconfig.DefaultSharedConfigFilename()))
	if _, errHome := os.UserHomeDir(); err != nil && env.SharedConfigFile == "" && errHome != nil {
		warnOf(ctx, "AWS's config file is ignored", err) // a service without HOME may be kept out of its account's directory
	} else if err != nil {
		return config, credentials, err
	}
	credentials, err = readSharedFile(cmp.Or(env.SharedCredentialsFile, awsconfig.DefaultSharedCredentialsFilename()))
	if env.Credentials.HasKeys() { // the command does not need that file
		err = nil
	}
	return config, credentials, err
}

func readSharedFile(path string) (sharedFile, error) {
	none := sharedFile{paths: []string{}}
	text, err := readForSDK(path)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return none, nil
	case err != nil:
		return none, inaccessible("correct the file, or name another with AWS_CONFIG_FILE or AWS_SHARED_CREDENTIALS_FILE",
			"cannot read AWS's configuration: %v", err)
	case bytes.HasPrefix(text, []byte("\ufeff")), bytes.IndexByte(text, 0) >= 0,
		bytes.IndexByte(text, '\n') < 0 && bytes.IndexByte(text, '\r') >= 0:
		file, err := convertedFile(text)
		if err != nil {
			return none, inaccessible("save it as UTF-8 without a byte order mark, and with LF or CRLF line ends",
				"AWS's SDK cannot read the encoding of %s, and it cannot be converted: %v", path, err)
		}
		return file, nil
	}
	return sharedFile{paths: []string{path}, text: string(text)}, nil
}

// readForSDK returns a file that the SDK will read again, and without a limit. So it refuses a pipe.
func readForSDK(path string) ([]byte, error) {
	f, err := asowner.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it was only read
	text, err := io.ReadAll(input.Limit(f, maxInput))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	info, err := f.Stat()
	if err == nil && len(text) > 0 && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", path)
	}
	return text, err
}

// addS3Settings adds the settings below "s3 =" in a section. AWS's CLI reads them, but the SDK does not.
func (f sharedFile) addS3Settings(to map[string]string, section string) {
	inSection, nested := false, false
	for line := range strings.Lines(f.text) {
		if comment := strings.IndexAny(line, "#;"); comment >= 0 {
			line = line[:comment]
		}
		text := strings.TrimSpace(line)
		if header, found := strings.CutPrefix(text, "["); found {
			inSection, nested = strings.Join(strings.Fields(strings.TrimSuffix(header, "]")), " ") == section, false
		} else if at := strings.IndexAny(text, "=:"); inSection && at > 0 {
			key, value := strings.ToLower(strings.TrimSpace(text[:at])), strings.Trim(text[at+1:], " \t\"'")
			if indented := line[0] == ' ' || line[0] == '\t'; nested && indented && !strings.HasPrefix(key, "aws_") {
				to[key] = value
			} else {
				nested = key == "s3" && value == ""
			}
		}
	}
}

// tokenFile is the path of a token. Unlike the SDK's, it has a limit, and drops the end of the line.
type tokenFile string

func (path tokenFile) GetIdentityToken() ([]byte, error) {
	text, err := input.ReadText(string(path), maxInput)
	return bytes.TrimSpace(text), err
}

func (path tokenFile) GetToken() (string, error) {
	text, err := path.GetIdentityToken()
	return string(text), err
}
