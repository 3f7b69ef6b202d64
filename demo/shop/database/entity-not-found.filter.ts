import { type ArgumentsHost, Catch, NotFoundException } from '@nestjs/common';
import { BaseExceptionFilter } from '@nestjs/core';
import { EntityNotFoundError } from 'typeorm';

/** Responds with 404 when `findOneByOrFail` finds no row. */
@Catch(EntityNotFoundError)
export class EntityNotFoundFilter extends BaseExceptionFilter {
  override catch(_: EntityNotFoundError, host: ArgumentsHost): void {
    super.catch(new NotFoundException(), host);
  }
}
