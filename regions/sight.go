package regions

// SawAborted is a request whose connection the pod dropped before any output. Some
// engines reject requests that way, so it calls for a probe and proves nothing.
const SawAborted = SawServed + 1
