import { DataSource } from 'typeorm';
import { Account } from '../accounts/account.entity';
import { SaleEntity } from '../ledger/sale.entity';
import { TicketEventEntity } from '../ledger/ticket-event.entity';
import { Voucher } from '../vouchers/voucher.entity';
import { type DatabaseName, DATABASE_URLS } from './urls';

export function openDatabase(type: DatabaseName, url = DATABASE_URLS[type]): Promise<DataSource> {
  return new DataSource({ type, url, entities: [Account, SaleEntity, TicketEventEntity, Voucher] }).initialize();
}
