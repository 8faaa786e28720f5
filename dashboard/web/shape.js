// Checks a JSON value against the example that a job gives for its signal.

const typeOf = v => Array.isArray(v) ? "a list" : { object: "an object", string: "a text", number: "a number", boolean: "true or false" }[typeof v];

// findMismatch says what is wrong with a value, or returns "". In the example, null stands for any value, and an empty
// object for one with any fields. Like Go, it ignores the case of field names.
export function findMismatch(value, example, path = "The value") {
  if (value === null || example === null) return "";
  if (typeOf(value) !== typeOf(example)) return `${path} must be ${typeOf(example)}.`;
  if (Array.isArray(value)) return value.map((v, i) => findMismatch(v, example[0], `${path}[${i}]`)).find(Boolean) ?? "";
  const known = typeof example === "object" ? Object.keys(example) : [];
  if (!known.length) return "";
  return Object.entries(value).map(([name, v]) => {
    const field = known.find(k => k === name) ?? known.find(k => k.toLowerCase() === name.toLowerCase());
    return field === undefined ? `${path} has no field "${name}". Its fields are ${known.join(", ")}.` : findMismatch(v, example[field], `The field ${field}`);
  }).find(Boolean) ?? "";
}
