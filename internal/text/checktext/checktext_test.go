package checktext

import "testing"

func TestObjective(t *testing.T) {
	for _, c := range []struct{ what, model, want string }{
		{"65s-185s chat ttft_p99 < 3s", "chat", "for `chat` from 65 s to 185 s, the time in which 99% of responses begin is under 3 s"},
		{"0s-9s my errors eu served >= 0.07", "my errors", "for `my errors` from 0 s to 9 s, the share of requests served by eu is at least 7%"},
		{"0s-9s eu overshoot <= 1.1", "eu", "from 0 s to 9 s, the highest load on the slots of eu is at most 110%"},
		{"0s-9s turns > 2", "", "from 0 s to 9 s, the number of swings in the traffic of any region is over 2"},
		{"probes: 0s-9s errors = 0", "", "for test requests from 0 s to 9 s, the number of failed requests is 0"},
		{"traffic is seen", "chat", "traffic is seen"},
	} {
		if got := Parse(c.what, c.model).Objective(); got != c.want {
			t.Errorf("%s: got %q, want %q", c.what, got, c.want)
		}
	}
}

func TestValue(t *testing.T) {
	for _, c := range []struct {
		what  string
		value float64
		want  string
	}{
		{"0s-9s ttft_p99 <= 3s", 7.2345, "7.23 s"},
		{"0s-9s ttft_p99 <= 3s", 3.00041, "3.0004 s"},
		{"0s-9s recovered_within = 0", 4, "4 s"},
		{"0s-9s errors = 0", 123456, "123456"},
		{"0s-9s errors = 0", 0, "0"},
		{"0s-9s error_share <= 0.001", 0.0000002, "0.00002%"},
		{"share of eu in all traffic falls by 90%", 0.25, "25%"},
	} {
		if got := Parse(c.what, "").Value(c.value); got != c.want {
			t.Errorf("%s: got %q, want %q", c.what, got, c.want)
		}
	}
}
