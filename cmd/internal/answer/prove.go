package answer

// HowToProve returns the advice for measuring a model's pods in the given regions. prompt and output are the mean lengths of
// its users' requests, in tokens.
func HowToProve(model string, regions []string, prompt, output int) Advice {
	return Advice{
		Text:     "Fill the pods of " + model + " in a load test with a key of low priority, and export again.",
		Commands: []string{"rhumb keys create load-test --priority low"},
	}
}
