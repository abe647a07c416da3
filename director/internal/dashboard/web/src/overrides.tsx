// The page cannot change routing, because overrides need an operator's signature. It shows the commands that do.
import { useRef, useState } from "preact/hooks";
import { post, messageOf, savedToken, useResource, withQuery } from "./api";
import { capitalize, marked, shellWord, time } from "./format";
import type { ActiveOverride, DemoAction, Preflight, Region } from "./schema";
import { Card, Notice, Progress, RegionLink, Select, Text } from "./widgets";

const operatorKey = "rhumb-operator";
const savedOperator = (): string => localStorage.getItem(operatorKey) ?? "";

const adminFlag = (): string[] =>
  ["--admin", shellWord(location.protocol === "https:" ? location.origin : location.host.replace(/^localhost\b/, "127.0.0.1"))];

/** Shows an operator's rhumb command for this director. */
function Command({ args }: { args: string[] }) {
  const operator = savedOperator() ? ["--as", savedOperator()] : [];
  return <CommandLine words={[...["rhumb", ...args, ...operator].map(shellWord), ...adminFlag()]} />;
}

/** Shows a shell command that a verdict advises, and points it at this director if it reads the fleet. */
export function AdvisedCommand({ line }: { line: string }) {
  const words = line.split(" ");
  const end = words.at(-2) === ">" ? words.length - 2 : words.length;
  return <CommandLine words={/^rhumb drill (load|export)\b/.test(line) ? words.toSpliced(end, 0, ...adminFlag()) : words} />;
}

/** Shows words that are quoted for a shell, with a button that copies them. */
function CommandLine({ words }: { words: string[] }) {
  const text = words.join(" ");
  const [copied, setCopied] = useState("");
  const code = useRef<HTMLElement>(null);
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(text);
    } catch {
      getSelection()?.selectAllChildren(code.current!); // the browser denies access, so let the user copy it
    }
  };
  return (
    <div class="command">
      <code ref={code}>{words.map((word, i) => <>{i > 0 && " "}<span>{word}</span></>)}</code>
      <button onClick={() => void copy()}>{copied === text ? "Copied" : "Copy"}</button>
    </div>
  );
}

function removalArgs({ action, region = "", description }: ActiveOverride): string[] {
  switch (action) {
    case "drain":
      return ["undrain", region];
    case "weight":
      return ["weight", region, "100%"];
    case "freeze":
      return ["unfreeze"];
    default: // the description is "pin TARGET REGION"
      return ["unpin", description.slice("pin ".length, -region.length - 1)];
  }
}

export function ActiveOverrides({ overrides }: { overrides: ActiveOverride[] }) {
  return overrides.length === 0 ? null : (
    <Card title="Overrides in effect">
      <ul class="items">
        {overrides.map((override) => (
          <li key={override.description}>
            <div class="grow">
              <strong>{override.description}</strong>
              <p class="muted">Set by {override.owner}, until {time(override.expires)}: {override.reason}</p>
              <Command args={removalArgs(override)} />
            </div>
          </li>
        ))}
      </ul>
    </Card>
  );
}

/** Prepares a drain or a weight for a region. drainStrains is the pre-flight result for the drain. */
export function OverrideForm({ region, drainStrains }: { region: string; drainStrains: string[] }) {
  const [weight, setWeight] = useState(""); // a percentage, or empty for a drain
  const [reason, setReason] = useState("");
  const [operator, setOperator] = useState(savedOperator);
  const preflight = useResource<Preflight>(weight ? withQuery("preflight", { weight: `${region}=${Number(weight) * 10}` }) : null, { every: 5000 });
  const strains = weight ? preflight.data?.strains : drainStrains;
  const action = weight ? ["weight", region, `${weight}%`] : ["drain", region];
  return (
    <Card title={`Move traffic away from ${marked(region)}`}>
      <div class="body stack">
        <div class="fields">
          <label>Action
            <Select label="Action" value={weight} onChange={setWeight}
              options={[["", "Drain"], ["75", "Reduce to 75%"], ["50", "Reduce to 50%"], ["25", "Reduce to 25%"], ["0", "Use only for overflow"]]} />
          </label>
          <label class="grow">Reason
            <input value={reason} maxLength={200} placeholder="maintenance" onInput={(event) => setReason(event.currentTarget.value)} />
          </label>
          <label>Operator
            <input value={operator} placeholder="$RHUMB_OPERATOR" spellcheck={false} onInput={(event) => {
              setOperator(event.currentTarget.value);
              localStorage.setItem(operatorKey, event.currentTarget.value);
            }} />
          </label>
        </div>
        {weight && <Progress of={preflight} />}
        {strains?.length === 0 && <Notice tone="good"><strong>Pre-flight check passed.</strong> No region would be overloaded.</Notice>}
        {strains && strains.length > 0 && (
          <Notice tone="critical">
            <strong>Pre-flight check failed.</strong> The director rejects this command unless you add <code>--force</code>.
            <ul>
              {strains.slice(0, 5).map((strain) => <li><Text of={strain} /></li>)}
              {strains.length > 5 && <li>and {strains.length - 5} more</li>}
            </ul>
          </Notice>
        )}
        <Command args={[...action, "--reason", reason || "maintenance"]} />
        <p class="muted">
          Overrides need an operator's signature, so run the command where your certificate and key are.
          {savedToken() && <> It takes the admin token from <code>RHUMB_TOKEN_FILE</code> or <code>RHUMB_TOKEN</code>.</>}
        </p>
      </div>
    </Card>
  );
}

const demoActions = [["lose", "Kill"], ["drain", "Drain"], ["heal", "Heal"]] as const;

/** Buttons that inject faults. Only the directors of rhumb demo accept them. */
export function DemoControls({ regions }: { regions: Region[] }) {
  const [error, setError] = useState("");
  const send = (body: DemoAction) => {
    setError("");
    post("demo", body).catch((failure) => setError(messageOf(failure)));
  };
  return (
    <Card title="Demo controls" class="demo">
      <ul class="items">
        {regions.map((region) => (
          <li key={region.id}>
            <span class="grow"><RegionLink id={region.id} /></span>
            <span class="buttons">
              {demoActions.map(([action, label]) => (
                <button aria-label={`${label} ${region.id}`} onClick={() => send({ action, region: region.id })}>{label}</button>
              ))}
            </span>
          </li>
        ))}
      </ul>
      {error && <div class="body" role="alert"><Notice tone="warning">{capitalize(error)}</Notice></div>}
    </Card>
  );
}
