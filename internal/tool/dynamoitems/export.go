package dynamoitems

import (
	"crypto/md5"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/tool/records"
)

// Export is a local copy of a full or incremental export to S3.
type Export struct {
	Bytes int64 // of its data files

	dir    directory // of the manifests
	data   directory // has the directory "data": dir, or its parent
	kind   kind
	period period
	files  []dataFile // in the manifest's order
	open   *os.File   // the one that is being read; may be nil
}

// OpenExport checks the manifests in a directory against each other, and finds their data files.
func OpenExport(dir string) (*Export, error) {
	root, err := openDirectory(dir)
	if err != nil {
		return nil, err
	}
	e := &Export{dir: root, data: root}
	if _, err := root.Lstat(summaryName + ".json"); errors.Is(err, fs.ErrNotExist) {
		defer e.Close()
		return nil, advice.Refuse(e.findExport(), "%s is a directory without the %s.json of a DynamoDB export", dir, summaryName)
	}
	if err = e.readManifests(); err == nil {
		err = e.findData()
	}
	if err == nil {
		return e, nil
	}
	e.Close()
	next := "copy the whole export again, and leave its files as they are"
	if errors.Is(err, errIon) {
		next = "export the table again with --export-format DYNAMODB_JSON"
	}
	return nil, advice.Refuse(next, "%v; nothing was loaded", err)
}

// Close releases the export's files.
func (e *Export) Close() {
	e.closeFile()
	_, _ = e.dir.Close(), e.data.Close() // nothing was written, and they may be the same
}

func (e *Export) closeFile() {
	if e.open != nil {
		_ = e.open.Close() // nothing was written
		e.open = nil
	}
}

// findExport returns the next step for a directory that may be above an export.
func (e *Export) findExport() string {
	for _, pattern := range []string{"*/", "AWSDynamoDB/*/"} {
		if found, _ := fs.Glob(e.dir.FS(), pattern+summaryName+".json"); len(found) > 0 { // the pattern is valid
			return "name the directory of one export, such as " + e.dir.join(path.Dir(found[0]))
		}
	}
	return "name a file, or the directory of a finished export"
}

// readManifests compares the checksums last, because the other errors have a line.
func (e *Export) readManifests() error {
	summaryText, err := e.dir.readFile(summaryName+".json", maxSummary)
	if err != nil {
		return err
	}
	s, err := parseSummary(summaryText)
	if err != nil {
		return fmt.Errorf("%s.json:%w", e.dir.join(summaryName), err)
	}
	e.kind, e.period = s.kind, s.period()
	filesText, err := e.dir.readFile(filesName+".json", maxFiles)
	if err != nil {
		return err
	}
	if e.files, err = parseFiles(filesText); err != nil {
		return fmt.Errorf("%s.json:%w", e.dir.join(filesName), err)
	}
	var items int64
	for _, f := range e.files {
		items += f.items
	}
	if items != *s.ItemCount {
		return fmt.Errorf("%s.json:%d: itemCount is %d, but the %d files of %s.json add up to %d", e.dir.join(summaryName), s.countLine, *s.ItemCount, len(e.files), filesName, items)
	}
	if err := checkManifest(e.dir, summaryName, summaryText); err != nil {
		return err
	}
	return checkManifest(e.dir, filesName, filesText)
}

// findData looks beside the export's directory if that has no data, because incremental exports share theirs.
func (e *Export) findData() error {
	if _, err := e.dir.Lstat("data"); errors.Is(err, fs.ErrNotExist) && e.kind == changeLine {
		parent, err := openDirectory(e.dir.join(".."))
		if err != nil {
			return err
		}
		e.data = parent
	}
	for _, f := range e.files {
		size, err := e.data.sizeOf("data/" + f.name)
		if err != nil {
			return fmt.Errorf("%s: %w", e.entry(f), err)
		}
		e.Bytes += size
	}
	return nil
}

// entry returns the manifest's line for a file.
func (e *Export) entry(f dataFile) string {
	return fmt.Sprintf("%s.json:%d", e.dir.join(filesName), f.line)
}

// Records reads all data files from the start, and compares each with its count and checksum. The records
// have no line, but the errors do. progress is told the bytes that were read.
func (e *Export) Records(table *schema.Table, progress func(bytes int)) *records.Reader {
	r := &exportReader{Export: e, table: table, progress: progress, left: e.files, checksum: md5.New()}
	reader := records.NewReader(records.DynamoDB, r.next)
	reader.Locate = r.locate
	return reader
}

// exportReader is one pass over an export.
type exportReader struct {
	*Export
	table    *schema.Table
	progress func(bytes int)
	left     []dataFile // the first is being read

	name     string
	reader   *records.Reader // nil between two files
	checksum hash.Hash
	items    int64
	line     int64 // of the last item
}

func (r *exportReader) next() (records.Pair, int64, error) {
	for ; len(r.left) > 0; r.left = r.left[1:] {
		if r.reader == nil {
			if err := r.begin(r.left[0]); err != nil {
				return records.Pair{}, 0, err
			}
		}
		record, err := r.reader.Next()
		if err != io.EOF {
			r.items++
			r.line = record.Line
			return record.Pair, 0, err
		}
		if err := r.end(r.left[0]); err != nil {
			return records.Pair{}, 0, err
		}
	}
	return records.Pair{}, 0, io.EOF
}

// locate names the file of a record that was read. The files before the present one have matched their counts.
func (r *exportReader) locate(number int64) string {
	i := 0
	for ; i < len(r.files)-max(len(r.left), 1) && number > r.files[i].items; i++ {
		number -= r.files[i].items
	}
	return fmt.Sprintf("item %d of %s", number, r.data.join("data/"+r.files[i].name))
}

func (r *exportReader) begin(f dataFile) (err error) {
	r.closeFile()
	if r.open, err = r.data.openFile("data/" + f.name); err != nil {
		return err
	}
	r.name = r.data.join("data/" + f.name)
	r.items, r.line = 0, 1
	r.checksum.Reset()
	items := parser{table: r.table, name: r.name, only: r.kind}
	if r.reader, err = records.Open(r, records.Options{Format: records.DynamoDB, Items: items.open}); err != nil {
		return fmt.Errorf("%s:1: %w", r.name, err)
	}
	return nil
}

// Read passes the open file through its checksum.
func (r *exportReader) Read(p []byte) (int, error) {
	n, err := r.open.Read(p)
	r.checksum.Write(p[:n])
	r.progress(n)
	return n, err
}

func (r *exportReader) end(f dataFile) error {
	r.reader = nil
	if r.items != f.items {
		return fmt.Errorf("%s:%d: the file ends after %d items, but %s says %d", r.name, r.line, r.items, r.entry(f), f.items)
	}
	if [md5.Size]byte(r.checksum.Sum(nil)) != f.checksum {
		return fmt.Errorf("%s does not match its checksum in %s", r.name, r.entry(f))
	}
	return nil
}
