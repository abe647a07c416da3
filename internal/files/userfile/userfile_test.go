package userfile

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

func writeFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// readers holds the two ways to read text, which must agree.
var readers = map[string]func(string, int64) ([]byte, error){
	"Read": Read,
	"Open": func(path string, limit int64) ([]byte, error) {
		f, err := Open(path, limit)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return io.ReadAll(f)
	},
}

func TestOrdinaryFormsGiveTheSameText(t *testing.T) {
	for form, content := range map[string]string{
		"clean":             "aé\nb\n",
		"CRLF":              "aé\r\nb\r\n",
		"CR":                "aé\rb\r",
		"UTF-8 with a mark": "\xef\xbb\xbfaé\r\nb\n",
		"UTF-16LE":          "\xff\xfea\x00\xe9\x00\r\x00\n\x00b\x00\n\x00",
		"UTF-16BE":          "\xfe\xff\x00a\x00\xe9\x00\n\x00b\x00\n",
	} {
		for name, read := range readers {
			if got, err := read(writeFile(t, content), int64(len(content))); err != nil || string(got) != "aé\nb\n" {
				t.Errorf("%s, %s: got %q, %v", name, form, got, err)
			}
		}
	}
}

func TestErrorsNameTheFileAndTheCause(t *testing.T) {
	for _, c := range []struct {
		path string
		is   error
		want string
	}{
		{writeFile(t, ""), ErrEmpty, "is empty"},
		{writeFile(t, "\xef\xbb\xbf"), ErrEmpty, "is empty"},
		{writeFile(t, strings.Repeat("x", 1025)), ErrTooLarge, "the limit is 1 KiB"},
		{writeFile(t, "\x1f\x8b\x08\x00\x00"), ErrNotText, "compressed"},
		{writeFile(t, "a\x00b\x00"), ErrNotText, "save it as UTF-8"}, // UTF-16 without a byte order mark
		{filepath.Join(t.TempDir(), "missing"), fs.ErrNotExist, "no such file"},
		{t.TempDir(), nil, "is a directory"},
	} {
		for name, read := range readers {
			_, err := read(c.path, 1024)
			if err == nil || c.is != nil && !errors.Is(err, c.is) ||
				!strings.Contains(err.Error(), c.want) || strings.Count(err.Error(), c.path) != 1 {
				t.Errorf("%s: got %v, want the path once and %q", name, err, c.want)
			}
		}
	}
	if _, err := Read(writeFile(t, " \r\n\n"), 1024); !errors.Is(err, ErrEmpty) {
		t.Errorf("white space only: got %v, want ErrEmpty", err)
	}
}

func TestReadLine(t *testing.T) {
	if got, err := ReadLine(writeFile(t, "\ufeff token \r\n\r\n")); err != nil || got != "token" {
		t.Errorf("got %q, %v", got, err)
	}
	if got, err := ReadLine(writeFile(t, "t\xe9\xff")); err != nil || got != "t\xe9\xff" {
		t.Errorf("bytes that are not UTF-8 must be kept: got %q, %v", got, err)
	}
	for form, content := range map[string]string{
		"two lines":        "hush\rhush",
		"truncated UTF-16": "\xff\xfeh\x00u\x00s\x00h\x00h",
		"lone surrogate":   "\xff\xfeh\x00u\x00s\x00h\x00\x00\xd8h\x00",
	} {
		if _, err := ReadLine(writeFile(t, content)); err == nil || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: got %v, want an error without the contents", form, err)
		}
	}
}

func TestReadPEMRemovesIndentation(t *testing.T) {
	got, err := ReadPEM(writeFile(t, "\ufeff  -----BEGIN X-----\r\n  AA== \r\n  -----END X-----"))
	if err != nil || string(got) != "-----BEGIN X-----\nAA==\n-----END X-----\n" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestEndlessFileIsRefused(t *testing.T) {
	if _, err := os.Stat("/dev/zero"); err != nil {
		t.Skip(err)
	}
	if _, err := ReadBytes("/dev/zero", 1024); !errors.Is(err, ErrTooLarge) {
		t.Errorf("got %v, want ErrTooLarge", err)
	}
}

func FuzzText(f *testing.F) {
	for _, seed := range []string{"a\r\n\r\r\n", "\xff\xfea\x00\r", "\xef\xbb\xbf\xef\xbb\xbf", "a\x00"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		text, err := Text(data)
		if bytes.ContainsAny(text, "\r\x00") {
			t.Errorf("%q contains CR or NUL", text)
		}
		streamed, streamErr := io.ReadAll(newTextReader(iotest.OneByteReader(bytes.NewReader(data))))
		if !bytes.Equal(text, streamed) || !errors.Is(streamErr, err) {
			t.Errorf("at once: %q, %v; byte by byte: %q, %v", text, err, streamed, streamErr)
		}
	})
}
