// Requests to the node that served the page. The login is a header that this tab adds itself: the
// browser has no cookie or password that it could send along with another site's requests.

const STORED = "gomsg.login";

export class ApiError extends Error {
  constructor(status, body) {
    super(body?.reason ?? (status ? `The node returned HTTP ${status}` : "The node is not responding"));
    this.status = status;
    // RabbitMQ spells a refused login with z, and a refused request with s.
    this.needsLogin = body?.error === "not_authorized";
    this.refused = body?.error === "not_authorised";
  }
}

export function remember(user, password) {
  const bytes = new TextEncoder().encode(`${user}:${password}`);
  sessionStorage.setItem(STORED, "Basic " + btoa(String.fromCharCode(...bytes)));
}

export const forget = () => sessionStorage.removeItem(STORED);

// path`queues/${vhost}/${name}`. A browser resolves "." and "..", also when they are encoded, and
// would ask for another object.
export function path(parts, ...names) {
  if (names.some(name => name === "." || name === "..")) {
    throw new ApiError(400, {reason: "A browser cannot request this name: use gomsgctl"});
  }
  return String.raw(parts, ...names.map(encodeURIComponent));
}

export function query(values) {
  const given = Object.entries(values).filter(([, value]) => value != null && value !== "");
  return "?" + given.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join("&");
}

// With `raw`, the body and the result are JSON text, because parsing rounds 64-bit numbers.
export async function send(method, route, body, {raw} = {}) {
  const headers = {"X-Requested-With": "console", "Content-Type": "application/json"};
  const login = sessionStorage.getItem(STORED);
  if (login) headers.Authorization = login;
  let response, text;
  try {
    response = await fetch("api/" + route, {
      method, headers, credentials: "omit", body: raw ? body : body && JSON.stringify(body),
      signal: AbortSignal.timeout(35000),
    });
    text = await response.text();
  } catch {
    throw new ApiError(0);
  }
  const isJson = text && response.headers.get("Content-Type")?.includes("json");
  const answer = isJson ? JSON.parse(text) : null;
  if (!response.ok) throw new ApiError(response.status, answer);
  return raw ? text : answer;
}

export const get = route => send("GET", route);
export const exists = route => get(route).then(() => true, error => {
  if (error.status === 404) return false;
  throw error;
});
export const verb = (name, argument) => get(`console/verbs/${name}` + query({argument}));

// Null where the user may not run it.
export const verbIfAllowed = (name, argument) => verb(name, argument).catch(error => {
  if (error.refused || error.status === 404) return null;
  throw error;
});
