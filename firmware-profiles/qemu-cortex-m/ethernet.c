#include "ethernet.h"

#include <lwip/dhcp.h>
#include <lwip/etharp.h>
#include <lwip/init.h>
#include <lwip/stats.h>
#include <lwip/timeouts.h>
#include <netif/ethernet.h>
#include <stdio.h>
#include <string.h>

#include "board.h"

// The names are those of the LAN9118's data sheet.
#define REGISTER(offset) (*(volatile uint32_t*)(0x40200000 + (offset)))
#define RX_DATA REGISTER(0x00)
#define TX_DATA REGISTER(0x20)
#define RX_STATUS REGISTER(0x40)
#define TX_CFG REGISTER(0x70)
#define RX_FIFO_INF REGISTER(0x7c)
#define TX_FIFO_INF REGISTER(0x80)
#define MAC_CSR_CMD REGISTER(0xa4)
#define MAC_CSR_DATA REGISTER(0xa8)
#define CSR_BUSY 0x80000000
#define CSR_READ 0x40000000

enum { MAC_CR = 1, MAC_ADDRH = 2, MAC_ADDRL = 3, MAC_RXEN = 4, MAC_TXEN = 8 };
enum { TX_ON = 2, TX_IGNORE_STATUS = 4, TX_FIRST_AND_LAST = 0x3000, TX_FREE_BYTES = 0xffff };
enum { RX_FRAMES = 0xff0000, RX_ERROR = 0x8000, CRC_SIZE = 4 };

static struct netif interface;

static uint32_t mac_command(uint32_t command) {
  MAC_CSR_CMD = CSR_BUSY | command;
  while (MAC_CSR_CMD & CSR_BUSY) continue;
  return MAC_CSR_DATA;
}

static err_t send_frame(struct netif* netif, struct pbuf* frame) {
  (void)netif;
  if ((TX_FIFO_INF & TX_FREE_BYTES) < frame->tot_len + 12u) return ERR_MEM;
  TX_DATA = TX_FIRST_AND_LAST | frame->tot_len;
  TX_DATA = frame->tot_len;
  for (unsigned at = 0; at < frame->tot_len; at += 4) {
    uint32_t word = 0;
    pbuf_copy_partial(frame, &word, 4, at);
    TX_DATA = word;
  }
  return ERR_OK;
}

static void receive_frame(void) {
  const uint32_t status = RX_STATUS;
  const unsigned size = (status >> 16) & 0x3fff;
  const bool good = !(status & RX_ERROR) && size > CRC_SIZE;
  struct pbuf* frame = good ? pbuf_alloc(PBUF_RAW, size, PBUF_POOL) : NULL;
  for (unsigned at = 0; at < size; at += 4) {
    const uint32_t word = RX_DATA;  // a dropped frame must leave the queue, too
    if (frame) pbuf_take_at(frame, &word, LWIP_MIN(4, size - at), at);
  }
  if (!frame) return;
  pbuf_realloc(frame, size - CRC_SIZE);
  if (interface.input(frame, &interface) != ERR_OK) pbuf_free(frame);
}

static err_t start_controller(struct netif* netif) {
  const uint32_t address[] = {mac_command(CSR_READ | MAC_ADDRL), mac_command(CSR_READ | MAC_ADDRH)};
  memcpy(netif->hwaddr, address, ETH_HWADDR_LEN);
  netif->hwaddr_len = ETH_HWADDR_LEN;
  netif->mtu = 1500;
  netif->flags = NETIF_FLAG_BROADCAST | NETIF_FLAG_ETHARP | NETIF_FLAG_LINK_UP;
  netif->output = etharp_output;
  netif->linkoutput = send_frame;
  TX_CFG = TX_ON | TX_IGNORE_STATUS;
  MAC_CSR_DATA = MAC_RXEN | MAC_TXEN;
  mac_command(MAC_CR);
  return ERR_OK;
}

void ethernet_start(void) {
  lwip_init();
  netif_add_noaddr(&interface, NULL, start_controller, ethernet_input);
  netif_set_default(&interface);
  netif_set_up(&interface);
  if (dhcp_start(&interface) != ERR_OK) board_halt("DHCP lacks memory");
  printf("asking DHCP for an address\n");
}

bool ethernet_poll(void) {
  sys_check_timeouts();
  if (!(RX_FIFO_INF & RX_FRAMES)) return false;
  receive_frame();
  return true;
}

bool ethernet_has_address(void) {
  return dhcp_supplied_address(&interface);
}

void ethernet_log_pools(void) {
  printf("memory: outgoing bytes %u of %u\n", lwip_stats.mem.max, MEM_SIZE);
  printf("memory: incoming packets %u of %u\n", lwip_stats.memp[MEMP_PBUF_POOL]->max,
         PBUF_POOL_SIZE);
}

// lwIP reads the time here.
u32_t sys_now(void) {
  return (u32_t)board_clock_ms();
}
