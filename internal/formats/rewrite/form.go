package rewrite

import (
	"cmp"
	"errors"
	"io"
	"mime/multipart"
	"strings"
)

// Form copies a multipart/form-data body and sets its field "model".
func Form(to io.Writer, from io.Reader, boundary, model string) error {
	_, err := io.Copy(to, FormReader(from, boundary, model))
	return err
}

// FormReader returns a reader of what [Form] writes.
func FormReader(from io.Reader, boundary, model string) io.Reader {
	r := new(stepReader)
	f := &form{in: multipart.NewReader(from, boundary), out: multipart.NewWriter(&r.out), model: model}
	r.step, r.err = f.step, f.out.SetBoundary(boundary)
	return r
}

type form struct {
	in    *multipart.Reader
	out   *multipart.Writer
	model string
	named bool

	content io.Reader // of the current part; nil between parts
	part    io.Writer
}

func (f *form) step() error {
	if f.content == nil {
		return f.beginPart()
	}
	if _, err := io.CopyN(f.part, f.content, stepSize); !errors.Is(err, io.EOF) {
		return err
	}
	f.content = nil
	return nil
}

func (f *form) beginPart() error {
	part, err := f.in.NextRawPart()
	switch {
	case errors.Is(err, io.EOF) && f.named:
		return cmp.Or(f.out.Close(), io.EOF)
	case errors.Is(err, io.EOF):
		return cmp.Or(f.out.WriteField("model", f.model), f.out.Close(), io.EOF)
	case err != nil:
		return err
	}
	if f.content = part; part.FormName() == "model" {
		f.content, f.named = strings.NewReader(f.model), true
		part.Header.Del("Content-Length")
	}
	f.part, err = f.out.CreatePart(part.Header)
	return err
}
