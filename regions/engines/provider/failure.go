package provider

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/shape"
)

// failure is a provider's error. Its status is the one that its cause usually has, or 0 without a whole response.
type failure struct {
	shape.Error
	retryAfter time.Duration
}

// maxErrorText bounds each part of an error that is kept.
const maxErrorText = 500

var (
	// deadAccount matches what providers report with status 400. It is anchored, because the rest of a message
	// may quote the request.
	deadAccount = regexp.MustCompile(`(?i)^((the|this|your|incorrect|please pass a valid) )?(API key|credit balance|billing|organization has)\b|^You have reached your `)
	// lacksFeature matches the 404 with which OpenRouter refuses a request that needs what the model lacks, such as images.
	lacksFeature = regexp.MustCompile(`^No endpoints found that (support|can handle) `)
	// aboutAccount matches the messages that only operators may read, once ofRequest is removed from them.
	aboutAccount = regexp.MustCompile(`(?i)\b(api.?key|account|organi[sz]ation|project|subscription|team|billing|credit|quota|budget|(usage|spend) limit)s?\b`)
	// ofRequest matches where such words name a part of the request: a quoted name, or a budget of tokens.
	ofRequest = regexp.MustCompile(`(?i)['"\x60][\w.\[\]-]+['"\x60]|\b(thinking|reasoning|token) budget|\bbudget -?\d+ is invalid`)
	// identifier matches URLs, mail addresses, keys, even masked ones, and the IDs of accounts.
	identifier = regexp.MustCompile(`\S+(://|@|\*\*\*)\S+|\b(sk|gsk|org|proj)[-_][\w-]+|[A-Za-z0-9-]{32,}`)
)

// parseFailure returns the error in a response's body or an event's data, or nil if there is none. hasModel means that the
// provider is known to have the model, so that a 404 is about the request.
func (p *provider) parseFailure(status int, data []byte, hasModel bool) *failure {
	var body struct{ Error json.RawMessage }
	var detail struct {
		Message, Type, Param, Detail string
		Code                         any
	}
	// Members of an unexpected type stay empty. Gemini wraps its error in a list.
	_ = json.Unmarshal(bytes.Trim(data, "[] \r\n"), &body)
	claimsSuccess := status < http.StatusMultipleChoices
	if body.Error == nil && !claimsSuccess {
		body.Error = data
	}
	if json.Unmarshal(body.Error, &detail.Message) != nil {
		_ = json.Unmarshal(body.Error, &detail)
	}
	named, _ := strconv.Atoi(fmt.Sprint(detail.Code))
	code, _ := detail.Code.(string)
	switch {
	case deadAccount.MatchString(detail.Message):
		status = http.StatusUnauthorized
	case code == "insufficient_quota":
		status = http.StatusPaymentRequired
	case !claimsSuccess:
	case named >= http.StatusBadRequest && http.StatusText(named) != "":
		status = named
	case detail.Type == "invalid_request_error":
		status = http.StatusBadRequest
	case detail.Message == "" && detail.Type == "":
		return nil
	default:
		status = http.StatusBadGateway
	}
	if status == http.StatusNotFound && code != "model_not_found" && (hasModel || lacksFeature.MatchString(detail.Message)) {
		status = http.StatusBadRequest
	}
	text := cmp.Or(detail.Message, detail.Detail, http.StatusText(status))
	return &failure{Error: shape.Error{Status: status, Text: p.redact(text), Code: p.redact(code), Param: p.redact(detail.Param)}}
}

// redact returns text on one line, without the credential and whatever else might identify the account.
func (p *provider) redact(text string) string {
	if p.Credential != "" {
		text = strings.ReplaceAll(text, p.Credential, "[redacted]")
	}
	text = identifier.ReplaceAllString(text, "[redacted]")
	return fmt.Sprintf("%.*s", maxErrorText, strings.Join(strings.Fields(text), " "))
}

// blamesRequest reports whether the provider works, but will never serve the request as it is.
func (f *failure) blamesRequest() bool {
	return f.Status == http.StatusBadRequest || f.Status == http.StatusRequestEntityTooLarge || f.Status == http.StatusUnprocessableEntity
}

// needsOperator reports whether the credential, the balance or a model's name is wrong, which waiting does not cure.
func (f *failure) needsOperator() bool {
	return f.Status >= http.StatusUnauthorized && f.Status <= http.StatusMethodNotAllowed
}

// forClient returns as much of the error as a client may see. Trouble with the account is never the client's mistake.
func (f *failure) forClient() *shape.Error {
	if !f.blamesRequest() || aboutAccount.MatchString(ofRequest.ReplaceAllString(f.Text, "")) {
		return &shape.Error{Status: http.StatusBadGateway, Text: "the hosted provider failed"}
	}
	return new(f.Error)
}

// String describes the error for operators.
func (f *failure) String() string {
	if f.Status == 0 {
		return f.Text
	}
	return strings.TrimSpace(fmt.Sprint(f.Status, " ", f.Param)) + ": " + f.Text
}
