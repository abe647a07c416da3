package peek

import (
	"io"
	"mime"
	"mime/multipart"
	"strings"
)

const errNoForm = BodyError("the body is not valid multipart/form-data")

// maxParts is the maximum number of parts in a form, which bounds the work of reading one.
// Starlette, the web framework of Python inference servers, has the same limit on fields.
const maxParts = 1000

// Form holds the fields of a multipart/form-data body that affect routing.
type Form struct {
	Model  string
	Stream bool
}

// Boundary returns the boundary of a multipart/form-data content type, or "" for
// any other type.
func Boundary(contentType string) string {
	if media, params, _ := mime.ParseMediaType(contentType); media == "multipart/form-data" {
		return params["boundary"]
	}
	return ""
}

// ReadForm reads a form to its end without keeping its files. It rejects a form
// in which another parser might find a different model. The error is a
// [BodyError]; the fields found before it are returned too.
func ReadForm(body io.Reader, boundary string) (Form, error) {
	return ScanForm(body, boundary, func(string, string) error { return nil })
}

// ScanForm is like [ReadForm], and passes each part's name and first 256 bytes to field. An error from field ends the scan.
func ScanForm(body io.Reader, boundary string, field func(name, value string) error) (Form, error) {
	var form Form
	parts, named := multipart.NewReader(body, boundary), false
	for range maxParts + 1 {
		part, err := parts.NextRawPart()
		if err == io.EOF { //nolint:errorlint // a wrapped EOF is a truncated form
			return form, nil
		}
		if err != nil || !hasPlainName(part) {
			return form, errNoForm
		}
		name := part.FormName()
		value, err := io.ReadAll(io.LimitReader(part, maxName+1))
		if err != nil {
			return form, errNoForm
		}
		if err := field(name, string(value)); err != nil {
			return form, err
		}
		switch {
		case name == "stream":
			form.Stream = IsTrue(string(value))
		case name != "model":
		case named:
			return form, BodyError(`the body has "model" twice`)
		case len(value) > maxName:
			return form, errNoModel
		default:
			form.Model, named = string(value), true
		}
	}
	return form, BodyError("the form has more than 1000 parts")
}

// hasPlainName reports whether a part has exactly one name. Parsers disagree on
// the extended parameter name*, which RFC 7578 does not allow.
func hasPlainName(part *multipart.Part) bool {
	values := part.Header["Content-Disposition"]
	if len(values) != 1 || part.FormName() == "" {
		return false
	}
	disposition := strings.ToLower(values[0])
	return strings.Count(disposition, "name*") == strings.Count(disposition, "filename*")
}
