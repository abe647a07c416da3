package rewrite

import (
	"errors"
	"io"
	"mime/multipart"
	"strings"
)

// Form copies a multipart/form-data body and sets its field "model".
func Form(to io.Writer, from io.Reader, boundary, model string) error {
	in, out := multipart.NewReader(from, boundary), multipart.NewWriter(to)
	if err := out.SetBoundary(boundary); err != nil {
		return err
	}
	for named := false; ; {
		part, err := in.NextRawPart()
		if errors.Is(err, io.EOF) {
			if !named {
				if err := out.WriteField("model", model); err != nil {
					return err
				}
			}
			return out.Close()
		}
		if err != nil {
			return err
		}
		var content io.Reader = part
		if part.FormName() == "model" {
			content, named = strings.NewReader(model), true
			part.Header.Del("Content-Length")
		}
		w, err := out.CreatePart(part.Header)
		if err != nil {
			return err
		}
		if _, err := io.Copy(w, content); err != nil {
			return err
		}
	}
}
