package cors

import "testing"

func TestAllows(t *testing.T) {
	o := Origins{"https://app.test", "https://*.example.com", "http://localhost:3000"}
	for origin, want := range map[string]bool{
		"https://app.test": true, "https://a.example.com": true, "https://a.b.example.com": true, "http://localhost:3000": true,
		"": false, "null": false, "http://app.test": false, "https://app.test:8443": false, "https://app.test.other.test": false,
		"https://example.com": false, "https://.example.com": false, "https://notexample.com": false,
		"https://other.test/.example.com": false, "https://other.test#.example.com": false, "http://localhost": false,
	} {
		if o.Allows(origin) != want {
			t.Errorf("Allows(%q) = %v", origin, !want)
		}
	}
	if !(Origins{"*"}).Allows("null") || (Origins{"*"}).Allows("") {
		t.Error("* must match every origin, but not a missing one")
	}
}

func TestCheck(t *testing.T) {
	for entry, want := range map[string]bool{
		"*": true, "null": true, "https://*.example.com": true, "http://[::1]:3000": true, "chrome-extension://abc": true,
		"": false, "app.test": false, "https://app.test/": false, "https://App.test": false, "https://app.test:443": false,
		"https://*": false, "https://a.*.test": false, "https://u@app.test": false, "https://app.test?x": false,
	} {
		if err := Check(entry); (err == nil) != want {
			t.Errorf("Check(%q) = %v", entry, err)
		}
	}
}
