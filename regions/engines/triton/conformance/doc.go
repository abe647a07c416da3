// Package conformance tests the tritontest simulator against a real Triton server. Each case is
// a wire-level exchange. The real server's responses are recorded in testdata, so the tests run
// on any machine; make test-triton checks them against a live server. The package contains only
// tests.
package conformance
