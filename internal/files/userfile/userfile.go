// Package userfile reads the files that users write or export: configurations, keys, tokens,
// drills, traces and the like.
//
// It enforces a size limit before reading, and hides the differences between editors and operating
// systems: the result is UTF-8 without a byte order mark, and lines end in "\n". Every error names
// the file, the cause and the remedy.
//
// [Disk] and [SetAside] keep a daemon running when its own files hang or are damaged.
package userfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// Size limits in bytes for kinds of file that several packages read.
const (
	// MaxSecret limits files that hold a token or a few keys.
	MaxSecret = 64 << 10
	// MaxPEM limits certificates, bundles and revocation lists. A bundle of all public
	// certificate authorities takes about 250 KiB.
	MaxPEM = 16 << 20
)

// These errors are wrapped with the file's name. Test for them with [errors.Is].
var (
	// ErrEmpty means that the file has no content.
	ErrEmpty = errors.New("is empty")
	// ErrTooLarge means that the file exceeds the caller's size limit.
	ErrTooLarge = errors.New("is too large")
	// ErrNotText means that the file contains NUL bytes.
	ErrNotText = errors.New("is not a text file")
)

// Read returns the normalized text of a file of at most limit bytes. A file that holds only white
// space fails with [ErrEmpty].
func Read(path string, limit int64) ([]byte, error) {
	data, err := ReadBytes(path, limit)
	if err != nil {
		return nil, err
	}
	text, err := Text(data)
	if err != nil {
		return nil, fmt.Errorf("%s %w", path, err)
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return nil, emptyError(path)
	}
	return text, nil
}

// ReadLine returns the only line of a file that holds a token or key, without surrounding white
// space. Errors never contain the file's contents.
func ReadLine(path string) (string, error) {
	text, err := Read(path, MaxSecret)
	if err != nil {
		return "", err
	}
	line := strings.TrimSpace(string(text))
	if strings.Contains(line, "\n") {
		return "", fmt.Errorf("%s must contain exactly one line", path)
	}
	if strings.Contains(line, "\uFFFD") { // what remains of damaged UTF-16
		return "", fmt.Errorf("%s contains a damaged character; write the file again", path)
	}
	return line, nil
}

// ReadPEM returns the text of a file of certificates, keys or revocation lists. It removes the
// white space around each line, which copying from a web page or YAML file leaves behind and which
// would hide a block from [encoding/pem].
func ReadPEM(path string) ([]byte, error) {
	text, err := Read(path, MaxPEM)
	if err != nil {
		return nil, err
	}
	trimmed := make([]byte, 0, len(text)+1)
	for line := range bytes.Lines(text) {
		trimmed = append(append(trimmed, bytes.TrimSpace(line)...), '\n')
	}
	return trimmed, nil
}

// ReadBytes returns the unchanged contents of a file of at most limit bytes, which may be empty or
// binary.
func ReadBytes(path string, limit int64) ([]byte, error) {
	f, err := open(path, limit)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	// With room for the whole file and the final empty read, the buffer never has to grow.
	buf := bytes.NewBuffer(make([]byte, 0, f.size+bytes.MinRead))
	if _, err := buf.ReadFrom(f); err != nil {
		return nil, err
	}
	return buf.Bytes(), nil
}

// Open returns a stream of the normalized text of a file of at most limit bytes. Use it instead of
// [Read] for files that are too large to keep in memory. It reports [ErrEmpty] only if the file
// has no text at all.
func Open(path string, limit int64) (io.ReadCloser, error) {
	f, err := open(path, limit)
	if err != nil {
		return nil, err
	}
	text := &textFile{Closer: f, path: path, text: newTextReader(f)}
	if _, err := text.text.Peek(1); err != nil {
		_ = f.Close() // only read from
		if errors.Is(err, io.EOF) {
			return nil, emptyError(path)
		}
		return nil, text.addPath(err)
	}
	return text, nil
}

func emptyError(path string) error {
	return fmt.Errorf("%s %w; check the path and the program that wrote the file", path, ErrEmpty)
}

// limitedFile is an open file whose Read fails once more than limit bytes have been read. This
// bounds pipes and devices, whose size is not known in advance.
type limitedFile struct {
	file  *os.File
	size  int64 // when the file was opened; 0 for a pipe
	read  int64
	limit int64
}

func open(path string, limit int64) (*limitedFile, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	f := &limitedFile{file: file, limit: limit}
	info, err := file.Stat()
	switch {
	case err != nil:
	case info.IsDir():
		err = fmt.Errorf("%s is a directory; name a file", path)
	case info.Size() > limit:
		err = f.tooLarge()
	default:
		f.size = info.Size()
		return f, nil
	}
	_ = file.Close() // only read from
	return nil, err
}

// Read implements io.Reader.
func (f *limitedFile) Read(p []byte) (int, error) {
	n, err := f.file.Read(p)
	if f.read += int64(n); f.read > f.limit {
		return 0, f.tooLarge()
	}
	return n, err
}

// Close implements io.Closer.
func (f *limitedFile) Close() error { return f.file.Close() }

func (f *limitedFile) tooLarge() error {
	n, units := f.limit, []string{"bytes", "KiB", "MiB", "GiB"}
	for len(units) > 1 && n >= 1024 && n%1024 == 0 {
		n, units = n/1024, units[1:]
	}
	return fmt.Errorf("%s %w: the limit is %d %s; check that this is the right file", f.file.Name(), ErrTooLarge, n, units[0])
}
