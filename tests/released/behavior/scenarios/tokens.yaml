# Weekly pay from a Safe. The node has no plan: each job brings its own.
plain_ids: true
files:
  config.yaml: |
    payouts: {period: week, timezone: America/New_York, currency: ETH, decimals: 18, token: native}
  gnosis.yaml: |
    payouts: {period: week, currency: USD, rate: 25, token: "native:xDAI"}
  euros.yaml: |
    payouts: {period: week, currency: EUR, pool: 100, token: native}
  fleet.yaml: |
    followers:
      - {name: v, url: "http://127.0.0.1/v", owner: Val, account: "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359", weight: 1.5}
      - {name: w, url: "http://127.0.0.1/w", owner: Wes, account: "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"}
      - {name: p, url: "http://127.0.0.1/p", owner: Pia, account: pia@example.org}
steps:
  apply fractional weights: fleet apply fleet.yaml
  scale the weights: fleet apply fleet.yaml --scale-weights 2
  six weeks pass: until 2027-01-12
  pay without a pool: payout W50 --period 2026-W50
  three decimals in a variable: SUPER_NODE_PAYOUTS__POOL=2.500 payout W50 --period 2026-W50 --dry-run --json | budget
  three decimals in the option: payout W50 --period 2026-W50 --pool 1.125 --safe w50.csv
  less than one coin: payout W51 --period 2026-W51 --pool 0.875 --safe w51.csv
  dollars on Gnosis Chain: payout W52 --period 2026-W52 --config gnosis.yaml --safe w52.csv
  euros as coins: payout W53 --period 2026-W53 --config euros.yaml --safe w53.csv
  euros as coins beside PayPal: payout W01 --period 2027-W01 --config euros.yaml --safe w01.csv --paypal w01-paypal.csv
