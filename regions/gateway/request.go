package gateway

import (
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/transport/deadlines"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
	"github.com/rhumb-lb/rhumb/regions/gateway/fields"
	"github.com/rhumb-lb/rhumb/regions/gateway/lanes"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// requestState holds the state of one request and wraps its ResponseWriter.
type requestState struct {
	recorder
	deadlines   deadlines.Setter
	begun       time.Time
	client      netip.Addr
	direct      bool         // the client has not come through a proxy
	isOutsider  bool         // the gateway has no keys, and is not open to this client
	forwards    bool         // the request has passed all checks, and is for the Forwarder
	key         *keyring.Key // nil if unauthenticated
	permit      permit
	user        string            // empty unless that key names its users
	tokens      [2]string         // the credentials that gave that key; empty for a spilled request and the default key
	spilled     core.SpilledIn    // From is set if another region spilled the request over
	continues   resumeoffer.Offer // of the stream that the client continues, if any
	mover       *mover            // nil unless the client can move the request to another region
	route       route
	url         url.URL      // the URL for the pod
	names       *names.Table // as of its arrival
	routing     routing
	state       stateFields
	fields      fields.Request
	release     func() // frees the stored body
	class       core.Class
	usesReserve bool // see [core.Request.UsesReserve]
	// maxWait is the client's queue timeout, and timeout its overall one. Zero means unset.
	maxWait, timeout time.Duration
	streams          bool   // the client asked for an event stream
	lacksModel       bool   // the pod must be told the model, which is not in "model"
	hasMedia         bool   // the JSON body has an image, a sound, a video or a file
	isForm           bool   // the body is a multipart form
	prompt           []byte // prefix of the prompt
	promptBytes      int    // size of the text that the model reads or, if the body has none, of the body
	needsHashes      bool
	blocks           []uint64 // see core.Request.Blocks
	done             bool     // the handler returned without a panic
	refusalText      string   // what the client was told, if the gateway refused the request

	isOneOfSeveral  bool // the request is of one of several tenants
	keepsCacheApart bool // the request is of one of several tenants, which do not share caches

	residency    core.Residency // of the host name, the key and the request
	confinement  core.Residency // applies because the host name is unlisted; see [Gateway.bindHost]
	hostsUnknown bool           // the restrictions of host names have not been received

	asked        core.ModelName // the name that the client sent, if routing replaced it
	rec          meter.Account
	reported     usage.Tokens        // tokens of a gRPC stream that interim records have covered
	reportedCost usage.Money         // of the reported tokens
	endSpan      func(*usage.Record) // nil without tracing
	grant        *accounts.Grant     // nil unless the request counts toward fleet-wide limits
	reservation  *reservation        // has that grant, also after a gRPC stream has taken it over
	book         *budget.Book        // the teams and prices at its admission
	chosen       core.ModelName      // the model or target, which a fallback may have replaced
	resort       *provider.Resort    // nil unless a hosted provider may serve the request

	stream     *limitedStream    // nil unless the request is a gRPC stream
	lanes      *lanes.Stream     // takes that stream's messages for other models; may be nil
	background *backgroundWriter // nil unless the response runs in the background
}

// recorder records a response's status and size, and adds the request ID to its headers.
type recorder struct {
	http.ResponseWriter
	id     string
	status int
	bytes  int64
	// allowance is the state of the key's fleet-wide limits, if they were checked.
	allowance *accounts.Decision
	// enforced is the restriction that the response confirms to the client.
	enforced core.Residency
}

// Unwrap lets http.ResponseController reach the server's writer.
func (w *recorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader records the first status other than 1xx.
func (w *recorder) WriteHeader(status int) {
	if w.status == 0 && status >= http.StatusOK {
		w.start(status)
	}
	w.ResponseWriter.WriteHeader(status)
}

// start records the final status and sets the request ID. The ID is set this late because a 1xx
// response clears the headers, and so that it replaces an ID from the pod.
func (w *recorder) start(status int) {
	w.status = status
	w.Header()[usage.IDHeader] = []string{w.id}
	if w.enforced != "" {
		confirm(w.Header(), w.enforced)
	}
	if w.allowance != nil {
		setAllowance(w.Header(), &w.allowance.Decision)
	}
}

// Write counts the bytes of the body.
func (w *recorder) Write(p []byte) (int, error) {
	if w.status == 0 {
		w.start(http.StatusOK)
	}
	n, err := w.ResponseWriter.Write(p)
	w.bytes += int64(n)
	return n, err
}

// deadline returns the client's deadline, or the zero time.
func (inbound *requestState) deadline() time.Time {
	if inbound.timeout == 0 {
		return time.Time{}
	}
	return inbound.begun.Add(inbound.timeout)
}

// isSpilledIn reports whether another region has sent the request here, as overflow or by forwarding.
func (inbound *requestState) isSpilledIn() bool { return inbound.spilled.From != "" }
