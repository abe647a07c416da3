"use strict";
// Draws the charts of each run, and adds a button to each command. The page's tables hold the
// charts' data for screen readers, and for browsers without scripts.
(() => {
  const runs = JSON.parse(document.getElementById("runs").textContent);
  const css = name => getComputedStyle(document.body).getPropertyValue(name).trim();
  const font = size => `${size}px ${css("font-family")}`;
  const px = length => length * devicePixelRatio;

  const drawLine = (ctx, color, dashes, from, to) => {
    ctx.strokeStyle = css(color);
    ctx.lineWidth = px(1.25);
    ctx.setLineDash(dashes.map(px));
    ctx.beginPath();
    ctx.moveTo(...from);
    ctx.lineTo(...to);
    ctx.stroke();
  };

  // Returns a function that writes a label within the chart, unless it would cover an earlier one.
  // The page lists every fault and objective above the charts.
  const labeler = ({ ctx, bbox }) => {
    const taken = [];
    return (text, color, x, y) => {
      while (text.length > 2 && ctx.measureText(text).width > bbox.width) text = text.slice(0, -2) + "…";
      const { width } = ctx.measureText(text);
      const left = Math.min(x, bbox.left + bbox.width - width);
      if (taken.some(other => Math.abs(other.y - y) < px(13) && left < other.right && other.left < left + width)) return;
      taken.push({ left, right: left + width + px(6), y });
      ctx.fillStyle = css("--surface");
      ctx.globalAlpha = 0.75;
      ctx.fillRect(left - px(2), y - px(15), width + px(4), px(13));
      ctx.globalAlpha = 1;
      ctx.fillStyle = css(color);
      ctx.fillText(text, left, y - px(3));
    };
  };

  // Returns the spans that the chart shows at its zoom, with their edges on the canvas.
  const visible = (u, spans) => {
    const { min, max } = u.scales.x;
    return spans.filter(span => span.to >= min && span.from <= max).map(span => ({
      ...span,
      left: u.valToPos(Math.max(span.from, min), "x", true),
      right: u.valToPos(Math.min(span.to, max), "x", true),
    }));
  };

  const annotate = (u, faults, objectives) => {
    const { ctx, bbox } = u;
    const label = labeler(u);
    ctx.save();
    Object.assign(ctx, { font: font(px(11)), textAlign: "left", textBaseline: "bottom" });
    for (const { left, right, what, from } of visible(u, faults)) {
      ctx.fillStyle = css("--critical") + "10";
      ctx.fillRect(left, bbox.top, right - left, bbox.height);
      drawLine(ctx, "--critical", [], [left, bbox.top], [left, bbox.top + bbox.height]);
      label(`${from} s: ${what}`, "--critical-text", left, bbox.top);
    }
    const lines = visible(u, objectives).map(objective => ({ ...objective, y: u.valToPos(objective.value, "y", true) }));
    for (const { left, right, y } of lines) drawLine(ctx, "--text", [5, 4], [left, y], [right, y]);
    for (const { left, right, y, what } of lines) label(what, "--text", Math.max(left, right - ctx.measureText(what).width), y);
    ctx.restore();
  };

  // Returns the top of a chart's axis. It is the same for all runs of a drill, and leaves room for a label.
  const axisTop = (drill, index) => 1.15 * runs
    .filter(run => run.drill === drill)
    .map(run => run.charts[index])
    .flatMap(chart => [chart.minTop, chart.series.map(s => s.values), (chart.objectives ?? []).map(o => o.value)].flat(2))
    .reduce((a, b) => Math.max(a, b ?? 0));

  const axis = (label, size, hasGrid) => ({
    label, size, labelSize: 18, font: font(11), labelFont: font(11), stroke: css("--muted"),
    grid: { show: hasGrid, stroke: css("--line"), width: 1 },
    ticks: { show: false },
  });

  // A value between two gaps has no line, so it gets a dot.
  const isolated = values => [...values.keys()].filter(i => values[i] != null && values[i - 1] == null && values[i + 1] == null);

  const draw = (element, width) => {
    const run = runs[element.dataset.run];
    const chart = run.charts[element.dataset.chart];
    const values = chart.series.map(s => s.values);
    const withUnit = unit => (_, value) => value == null ? "–" : value + unit;
    return new uPlot({
      width, height: 210, padding: [22, 14, 0, 0],
      cursor: { sync: { key: run.drill }, y: false },
      scales: { x: { time: false }, y: { range: [0, axisTop(run.drill, element.dataset.chart)] } },
      axes: [axis("Seconds since the drill began", 22, false), axis(chart.axis, 44, true)],
      hooks: { draw: [u => annotate(u, run.faults, chart.objectives ?? [])] },
      series: [{ label: "At", value: withUnit(" s") }, ...chart.series.map(s => ({
        label: s.label, stroke: css(s.color), width: 1.5, value: withUnit(chart.unit),
        points: { show: false, size: 3, fill: css(s.color), filter: () => isolated(s.values) },
      }))],
    }, [[...(values[0] ?? []).keys()], ...values], element);
  };

  let drawn = [];
  const drawAll = () => {
    const elements = [...document.querySelectorAll(".chart")];
    const widths = elements.map(element => element.clientWidth);
    drawn.forEach(u => u.destroy());
    drawn = elements.map((element, i) => draw(element, widths[i]));
  };
  let pageWidth = 0;
  const resized = () => {
    if (pageWidth === document.body.clientWidth) return;
    pageWidth = document.body.clientWidth;
    drawAll();
  };

  const addCopyButton = command => {
    const button = document.createElement("button");
    button.textContent = "Copy";
    button.addEventListener("blur", () => { button.textContent = "Copy"; });
    button.addEventListener("click", async () => {
      try {
        await navigator.clipboard.writeText(command.textContent);
        button.textContent = "Copied";
      } catch { // a page served over plain HTTP has no clipboard
        getSelection().selectAllChildren(command);
        button.textContent = "Selected";
      }
    });
    command.after(button);
  };

  document.querySelectorAll(".command pre").forEach(addCopyButton);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", drawAll);
  addEventListener("resize", resized);
  resized();
})();
