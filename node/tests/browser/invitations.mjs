// A lead invites a newcomer, gives her an amount and removes her. `system/people/chromium.rs` runs this.

import { audit } from "./audit.mjs";
import { PORTAL, SECRET, apply, launch, provider, resource } from "./setup.mjs";

const company = await provider();
await apply(
  { ...resource("Secret", "sso", {}), data: { value: SECRET } },
  resource("IdentityProvider", "company", {
    oidc: { issuerURL: company.url, clientID: "gateway", clientSecret: { fromSecret: "sso" } },
    tls: { trustedCAs: [company.ca] },
    admission: { matchAny: true },
    createUsers: true,
  }),
  resource("User", "lea", { type: "HUMAN", email: "lea@example.com" }),
  resource("Namespace", "payments", { team: { owners: { users: ["lea"] }, ownersManageMembers: true } }),
  resource("Budget", "payments", { for: { team: "payments" }, every: "MONTH", total: 500 }),
);
const browser = await launch(true);

const sees = (page, text) => page.locator("main").getByText(text).first().waitFor();
const press = (page, name) => page.getByRole("button", { name, exact: true }).click();

async function logIn(account) {
  const page = await browser.newPage();
  page.setDefaultTimeout(30_000);
  await page.goto(PORTAL, { waitUntil: "commit" });
  await page.getByLabel("Account").fill(account);
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Log out" }).waitFor();
  return page;
}

async function openForm(page, name) {
  await page.goto(`${PORTAL}/console/team?name=payments`);
  await page.locator("main summary", { hasText: "More" }).click();
  await page.getByRole("link", { name }).click();
}

try {
  const lea = await logIn("lea");
  await openForm(lea, "Invite or remove members");
  await lea.getByLabel("Email addresses to invite").fill("Mia@example.com");
  await press(lea, "Save");
  await lea.getByRole("link", { name: "Show the team" }).click();
  await sees(lea, "mia@example.com");
  await audit(lea);

  const mia = await logIn("mia");
  await audit(mia);
  await mia.getByRole("link", { name: "Review the invitation" }).click();
  await sees(mia, "The team pays");
  await audit(mia);
  await press(mia, "Join payments");
  await sees(mia, "You have joined team payments");
  await audit(mia);

  await openForm(lea, "Members' amounts");
  await lea.getByLabel("For each member").fill("50");
  await lea.getByLabel("Another amount for mia").fill("600");
  await press(lea, "Save");
  await sees(lea, "more than the $500 a month");
  await audit(lea);
  await lea.getByLabel("Another amount for mia").fill("100");
  await press(lea, "Save");
  await sees(lea, "are saved");

  await openForm(lea, "Invite or remove members");
  await lea.getByRole("checkbox", { name: "mia" }).check();
  await audit(lea);
  await press(lea, "Save");
  await sees(lea, "removed from team payments");
  await mia.goto(`${PORTAL}/teams`);
  await sees(mia, "You are in no team");
} finally {
  await browser.close();
}
