<?xml version="1.0" encoding="UTF-8"?>
<testsuites>
 <testsuite name="drill.small.rhumb" tests="1" failures="0" skipped="0" time="14">
  <testcase name="2s-14s ttft_p99 &lt; 1.5s" classname="drill.small.rhumb"></testcase>
 </testsuite>
 <testsuite name="drill.small.rhumb" tests="3" failures="2" skipped="0" time="14">
  <testcase name="2s-14s ttft_p99 &lt; 1.5s" classname="drill.small.rhumb"></testcase>
  <testcase name="2s-14s errors = 0" classname="drill.small.rhumb">
   <failure message="was 10: NOT HELD"></failure>
  </testcase>
  <testcase name="2s-14s recovered_within &lt; 1.5s" classname="drill.small.rhumb">
   <failure message="was -: NOT HELD: no responses before this window to use as a baseline"></failure>
  </testcase>
 </testsuite>
 <testsuite name="drill.small.rhumb" tests="2" failures="0" skipped="1" time="14">
  <testcase name="2s-14s ttft_p99 &lt; 1.5s" classname="drill.small.rhumb"></testcase>
  <testcase name="2s-14s errors = 0" classname="drill.small.rhumb">
   <skipped message="awaits a faster detection: was 20: NOT HELD"></skipped>
  </testcase>
 </testsuite>
 <testsuite name="drill.small.rhumb" tests="3" failures="1" skipped="0" time="14">
  <testcase name="2s-14s ttft_p99 &lt; 1.5s" classname="drill.small.rhumb"></testcase>
  <testcase name="2s-14s errors = 0" classname="drill.small.rhumb"></testcase>
  <testcase name="awaits" classname="drill.small.rhumb">
   <failure message="stale mark: all expectations held; remove &#34;awaits: what is there&#34; from the drill"></failure>
  </testcase>
 </testsuite>
 <testsuite name="drill.small.nearest" tests="2" failures="0" skipped="1" time="14">
  <testcase name="2s-14s ttft_p99 &lt; 1.5s" classname="drill.small.nearest"></testcase>
  <testcase name="2s-14s errors = 0" classname="drill.small.nearest">
   <skipped message="baseline policy: was 40: NOT HELD"></skipped>
  </testcase>
 </testsuite>
</testsuites>
