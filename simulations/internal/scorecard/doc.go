// Package scorecard judges the rules that decide which pod gets a request, and when.
//
// [Generate] makes a seeded workload, and [Score] has the gateways of an [engine.Site] serve it in virtual time.
// It compares the default settings with plain least connections, with true slots and with our reimplementation of llm-d's
// rule, for each class of request.
// A [Mixture] puts several kinds of traffic on one model.
// algorithms_test.go compares the balancing algorithms with each other.
// The tests are the entry points; see "make scorecard" and "make suite NAME=scorecard-live".
package scorecard
