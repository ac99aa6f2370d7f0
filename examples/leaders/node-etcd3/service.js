// A candidate in an election of the npm package etcd3. It campaigns again after an error, as the package's guide shows.
// With FIXED=1, it exits after an error instead, or when it has not renewed its lease in time.
const http = require("node:http");
const { Etcd3 } = require("etcd3");

const TTL = 10;
const client = new Etcd3({ hosts: process.env.ETCD_ENDPOINTS.split(",") });
const election = client.election("job", TTL);
let isLeader = false;

function runCampaign() {
  const campaign = election.campaign(process.env.PLAYDEAD_COPY);
  campaign.on("elected", () => {
    console.log("elected");
    isLeader = true;
  });
  campaign.on("error", (error) => {
    console.error(`campaign failed: ${error.message}`);
    isLeader = false;
    setTimeout(runCampaign, 5000);
  });
  return campaign;
}

// The package has no public way to reach a campaign's lease. The margin assumes that a reply takes less than 2 s.
function exitBeforeExpiry(campaign) {
  const timer = setTimeout(() => process.exit(1), (TTL - 2) * 1000);
  campaign.lease.on("keepaliveSucceeded", () => timer.refresh());
  campaign.on("error", () => process.exit(1));
}

const firstCampaign = runCampaign();
if (process.env.FIXED) exitBeforeExpiry(firstCampaign);
http.createServer((_, response) => response.writeHead(isLeader ? 200 : 503).end()).listen(8000, "127.0.0.1");
