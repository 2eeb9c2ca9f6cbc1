// Keeps the page up to date, and sends its forms without leaving it. All HTML comes from the server.

const content = document.getElementById("content");
const problem = document.getElementById("problem");
const notice = document.getElementById("notice");
const NOTICE_MS = 6000;
const RECONNECT_MS = 2000;
const REPORT_USE_MS = 10000;
let reportedUseAt = Date.now();
let source = null;
let noticeTimer = 0;
let wantsFocus = false;

// Live updates ------------------------------------------------------------------------------------

function connect() {
  source?.close();
  // A browser has six connections to a server, so a hidden tab gives its own up.
  if (document.hidden || !("live" in document.body.dataset)) return;
  const own = (source = new EventSource(location.pathname + location.search));
  let hasStopped = false;
  const on = (name, handle) => own.addEventListener(name, (event) => handle(JSON.parse(event.data)));
  on("page", update);
  on("problem", (text) => {
    hasStopped = false;
    problem.textContent = text && `${text} This page recovers by itself.`;
  });
  on("stopped", () => {
    hasStopped = true;
    problem.textContent = "This board has stopped with its command. To look again, run: convoy board";
  });
  own.onerror = () => {
    if (own.readyState === EventSource.CLOSED) {
      problem.textContent = "The board refuses this page's updates. If it was restarted, open its new link.";
      setTimeout(() => own === source && connect(), RECONNECT_MS);
    } else if (!hasStopped) {
      problem.textContent = "The board does not answer. Reconnecting…";
    }
  };
}

function update({ title, html, digest }) {
  document.title = title;
  if (digest === content.dataset.digest) return;
  content.dataset.digest = digest;
  const drafts = [...content.querySelectorAll("form[data-edited]")];
  const followed = [...content.querySelectorAll("[data-follow]")];
  const scrolledUp = followed.filter((box) => box.scrollHeight - box.scrollTop - box.clientHeight > 40);
  Idiomorph.morph(content, html, {
    morphStyle: "innerHTML",
    callbacks: {
      beforeNodeMorphed: (old) => !(old instanceof HTMLFormElement && isInUse(old)),
      beforeAttributeUpdated: (name) => name !== "open",
    },
  });
  scrollToEnds(scrolledUp);
  if (wantsFocus) content.querySelector("[autofocus]")?.focus();
  wantsFocus = false;
  for (const form of drafts.filter((one) => !one.isConnected && !one.ariaBusy)) {
    const text = [...form.querySelectorAll("textarea")].map((field) => field.value).join("\n");
    if (text.trim()) announce(`What you were writing about is settled. Your text was:\n${text}`, true);
  }
}

// Shows the same page with another query, and keeps the scroll position and what is being typed.
function changeQuery(url) {
  history.replaceState(null, "", url);
  wantsFocus = true;
  connect();
}

function isInUse(form) {
  return form.ariaBusy || "edited" in form.dataset;
}

function scrollToEnds(except = []) {
  for (const box of content.querySelectorAll("[data-follow]")) {
    if (!except.includes(box)) box.scrollTop = box.scrollHeight;
  }
}

// A fleet on demand stays while somebody reads or types. A tab that is merely open does not keep it.
function reportUse() {
  if (Date.now() - reportedUseAt < REPORT_USE_MS) return;
  reportedUseAt = Date.now();
  fetch("/in-use").catch(() => {}); // the live connection reports a board that is down
}

// Forms -------------------------------------------------------------------------------------------

async function send(form, button) {
  const body = encode(new FormData(form, button));
  form.ariaBusy = "true";
  announce(form.dataset.waiting ?? "Waiting for the fleet…", false, Infinity);
  try {
    const response = await fetch(form.action, { method: "POST", body, headers: { Accept: "application/json" } });
    const { message, url, is_warning } = await answerOf(response);
    announce(message, !response.ok || is_warning);
    if (!response.ok) return;
    form.reset();
    delete form.dataset.edited;
    if (url) {
      sessionStorage.setItem("notice", message);
      location.assign(url);
    } else {
      // Fetch the updates that were held back from the form.
      delete content.dataset.digest;
      if (form.dataset.then) changeQuery(form.dataset.then);
      else connect();
    }
  } catch {
    announce("The board did not answer. It is safe to send the form again.", true);
  } finally {
    form.ariaBusy = null;
  }
}

function encode(fields) {
  const hasFiles = [...fields.values()].some((value) => value instanceof File && value.name);
  return hasFiles ? fields : new URLSearchParams([...fields].filter(([, value]) => !(value instanceof File)));
}

async function answerOf(response) {
  if (response.headers.get("Content-Type")?.startsWith("application/json")) return response.json();
  return { message: response.status === 401 ? "You are signed out. Open the board's link again." : await response.text() };
}

// An error stays until it is dismissed.
function announce(text, isError = false, milliseconds = isError ? Infinity : NOTICE_MS) {
  clearTimeout(noticeTimer);
  notice.textContent = text;
  notice.classList.toggle("error", isError);
  if (text && milliseconds < Infinity) noticeTimer = setTimeout(() => announce(""), milliseconds);
}

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.method !== "post") return;
  event.preventDefault();
  if (!form.ariaBusy && (!form.dataset.confirm || confirm(form.dataset.confirm))) send(form, event.submitter);
});
document.addEventListener("click", (event) => {
  const link = event.target.closest("a[data-in-place]");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  link.closest("form")?.removeAttribute("data-edited");
  changeQuery(link.href);
});
document.addEventListener("input", ({ target }) => target.form?.toggleAttribute("data-edited", true));
document.addEventListener("keydown", ({ key, ctrlKey, metaKey, target }) => {
  if (key === "Escape") announce("");
  const buttons = target.form?.querySelectorAll("button:not([type=button])") ?? [];
  if (key === "Enter" && (ctrlKey || metaKey) && buttons.length === 1) buttons[0].click();
});
document.getElementById("dismiss").addEventListener("click", () => announce(""));
document.addEventListener("visibilitychange", connect);
// Not "scroll", which a live update causes, too.
for (const name of ["pointermove", "pointerdown", "wheel", "keydown"]) addEventListener(name, reportUse, { passive: true });
addEventListener("pagehide", () => source?.close());
addEventListener("pageshow", (event) => event.persisted && connect());

announce(sessionStorage.getItem("notice") ?? "");
sessionStorage.removeItem("notice");
scrollToEnds();
connect();
