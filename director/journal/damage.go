package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// errDamaged means that a journal file cannot be appended to and must be set aside.
var errDamaged = errors.New("the file is damaged")

// checkMagic returns nil if f starts with the magic string or a part of it. Any other text is probably a
// user's file at a mistyped path, which must stay where it is. Anything else is errDamaged.
func checkMagic(f *os.File) error {
	start := make([]byte, 512)
	n, err := f.ReadAt(start, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	start = start[:n]
	switch {
	case strings.HasPrefix(magic, string(start[:min(n, len(magic))])):
		return nil
	case isText(start):
		return fmt.Errorf("%s is not a journal file; choose another path", f.Name())
	default:
		return errDamaged
	}
}

// isText reports whether the start of a file is UTF-8 without NUL bytes. Its last character may be cut off.
func isText(start []byte) bool {
	return !bytes.Contains(start, []byte{0}) && len(bytes.ToValidUTF8(start, nil)) > len(start)-utf8.UTFMax
}

// cutTail moves everything after the first intact bytes of f to another file. If it cannot copy them, as on
// a full disk, it leaves f unchanged and returns errDamaged.
func cutTail(f *os.File, intact int64, log *slog.Logger) error {
	info, err := f.Stat()
	if err != nil || info.Size() == intact {
		return err
	}
	kept, err := userfile.DamagedPath(f.Name())
	if err != nil {
		return err
	}
	out, err := os.OpenFile(kept, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return errDamaged
	}
	size, err := io.Copy(out, io.NewSectionReader(f, intact, info.Size()-intact))
	if errors.Join(err, out.Sync(), out.Close()) != nil {
		return errors.Join(errDamaged, os.Remove(kept))
	}
	log.Warn("the end of the decision journal is damaged; continuing after its last intact entry", "file", f.Name(), "bytes", size, "kept_as", kept)
	return f.Truncate(intact)
}
