// Package cachedtokens estimates the cached tokens of requests whose engine does not report them in its responses.
//
// The prompt index says which part of a prompt a pod may have. A [Book] turns that into a [Quote] when the request starts
// (book.go). It later divides the growth of the engine's counters among the requests (settle.go), and adds each key's
// difference to that key's next quotes. The sum of the estimates thus follows the engine's count. Without counters,
// the index alone decides.
//
// The package has no clock, lock or I/O.
package cachedtokens

import "fmt"

const (
	// whole is the value of a share that stands for all of a prompt.
	whole = 1_000_000
	// templateTokens allows for the start of a chat template, which an engine caches although no client sends it.
	templateTokens = 64
)

// Quote gives a request's estimate as a function of its input tokens, which are known only at its end. The zero value
// estimates none.
type Quote struct {
	// expected is the share of the prompt that is probably cached, and most is the largest that the index allows.
	expected, most int32
	// place is the lesson of earlier requests. It runs from 0, for no hit, through whole, for expected, to twice that, for most.
	place  int32
	block  int32 // the tokens that the engine caches together; 0 only in the zero value
	credit int64 // corrects the estimates of the key's earlier requests
}

// Tokens returns the estimate for a request with the given input tokens.
func (q Quote) Tokens(input int64) int64 { return min(max(q.base(input)+q.credit, 0), input) }

// WithoutCredit returns the quote for a request that has not been served. Its credit goes to a later one.
func (q Quote) WithoutCredit() Quote {
	q.credit = 0
	return q
}

func (q Quote) bounds(input int64) (expected, most int64) {
	if q.block <= 0 || input <= 0 {
		return 0, 0
	}
	inBlocks := func(tokens int64) int64 { // an engine always computes the last token
		return min(tokens, input-1) / int64(q.block) * int64(q.block)
	}
	return inBlocks(input * int64(q.expected) / whole), inBlocks(input*int64(q.most)/whole + templateTokens)
}

// base returns the estimate without the credit.
func (q Quote) base(input int64) int64 {
	expected, most := q.bounds(input)
	if q.place <= whole {
		return expected * int64(q.place) / whole
	}
	return expected + (most-expected)*int64(q.place-whole)/whole
}

const quoteFormat = "%d %d %d %d %d"

// String returns the form in which regions exchange a quote.
func (q Quote) String() string {
	return fmt.Sprintf(quoteFormat, q.expected, q.most, q.place, q.block, q.credit)
}

// Parse is the inverse of [Quote.String]. It returns the zero value for any other text.
func Parse(text string) (q Quote) {
	_, err := fmt.Sscanf(text, quoteFormat, &q.expected, &q.most, &q.place, &q.block, &q.credit)
	areShares := 0 <= q.expected && q.expected <= q.most && q.most <= whole && 0 <= q.place && q.place <= 2*whole
	if err != nil || !areShares || q.block <= 0 || q.credit < -maxCredit || q.credit > maxCredit {
		return Quote{}
	}
	return q
}
