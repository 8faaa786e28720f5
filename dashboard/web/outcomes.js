// The outcomes of jobs: the chart of failures beside successes, and the share of the jobs that fail.
import { store, last } from "./store.js";
import { chart, sum } from "./parts.js";

// jobKinds returns the kinds that nodes handle as jobs: all of them, or only the given one.
export const jobKinds = (doc, kind) => Object.keys(doc.kinds).filter(name => doc.kinds[name].jobs && (!kind || name === kind));

// rates returns the last n values of one rate of a kind. The history omits a rate that is zero throughout.
function rates(kind, what, n) {
  const runs = last(store.kinds, `${kind} per_s`, n);
  return last(store.kinds, `${kind} jobs ${what}`, n).map((v, i) => v ?? (runs[i] === null ? null : 0));
}

// total adds up one rate over several kinds. A step is null if nothing is known about it.
const total = (kinds, what, n) => kinds.map(name => rates(name, what, n))
  .reduce((all, values) => all.map((v, i) => values[i] === null ? v : v + values[i]), new Array(n).fill(null));

// failedShare returns the fraction of the jobs of the last minute that failed, were undone or timed out.
export function failedShare(kinds) {
  const [done, failed, rejected] = ["done_per_s", "failed_per_s", "rejected_per_s"].map(what => sum(total(kinds, what, 12)));
  return failed && failed / (done + failed + rejected);
}

const line = (doc, kinds, what, name, tone) => ({ name, tone, values: total(kinds, what, 180), now: sum(kinds.map(k => doc.kinds[k].jobs[what])) });

// outcomeCharts draws the jobs of one kind, or of all kinds.
export function outcomeCharts(doc, kind) {
  const kinds = jobKinds(doc, kind);
  return kinds.length > 0 && [
    chart({ title: "Jobs per second", unit: "per second", lines: [
      line(doc, kinds, "done_per_s", "done"), line(doc, kinds, "rejected_per_s", "rejected", "second"), line(doc, kinds, "failed_per_s", "failed", "failures"),
    ] }),
    chart({ title: "Failed steps and undos per second", unit: "per second", lines: [line(doc, kinds, "failed_steps_per_s", "", "failures")] }),
  ];
}
