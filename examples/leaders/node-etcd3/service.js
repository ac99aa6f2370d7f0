// A candidate in an election of the npm package etcd3. It campaigns again after an error, as the package's guide shows.
const http = require("node:http");
const { Etcd3 } = require("etcd3");

const client = new Etcd3({ hosts: process.env.ETCD_ENDPOINTS.split(",") });
const election = client.election("job", 10);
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
}

runCampaign();
http.createServer((_, response) => response.writeHead(isLeader ? 200 : 503).end()).listen(8000, "127.0.0.1");
