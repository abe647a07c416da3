package overload

import (
	"reflect"
	"testing"
	"time"
)

func TestSumLosesNoRequest(t *testing.T) {
	got := Sum(2,
		Holders{[]Key{{"a", Requests{1, 0}}, {"b", Requests{2, 1}}, {"left", Requests{-1, 0}}}, Requests{1, 1}, nil},
		Holders{Keys: []Key{{"c", Requests{0, 2}}, {"a", Requests{1, 5}}}})
	if want := (Holders{[]Key{{"a", Requests{2, 5}}, {"b", Requests{2, 1}}}, Requests{1, 3}, nil}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSumListsTheLargestUsersOfTheListedKeys(t *testing.T) {
	part := Holders{
		Keys:  []Key{{"portal", Requests{5, 4}}, {"b", Requests{2, 0}}, {"c", Requests{1, 0}}},
		Users: []User{{"portal", "bo", Requests{1, 0}}, {"portal", "ana", Requests{3, 4}}, {"b", "ana", Requests{2, 0}}, {"c", "cy", Requests{1, 0}}},
	}
	want := []User{{"portal", "ana", Requests{6, 8}}, {"b", "ana", Requests{4, 0}}}
	if got := Sum(2, part, part).Users; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestMeanForgets(t *testing.T) {
	var m Mean
	m.Add(time.Unix(85, 0), time.Hour)
	m.Add(time.Unix(95, 0), time.Second)
	m.Add(time.Unix(105, 0), 3*time.Second)
	for second, want := range map[int64]float64{109: 2000, 110: 3000, 120: 0} {
		if got, _ := m.Recent(time.Unix(second, 0)); got != want {
			t.Errorf("at %d s: got %v ms, want %v", second, got, want)
		}
	}
}
